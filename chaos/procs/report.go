//go:build linux

package procs

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/conch-lock/conch/chaos/check"
	"github.com/conch-lock/conch/chaos/runs"
)

// report is the result of a run.
type report struct {
	cfg                config
	dir                string
	took               time.Duration
	powerCuts          int            // Disks whose power was cut in a run with -cuts.
	unsyncedDataLosses int64          // Times that a disk lost unsynced data, in any kind of run.
	slowestRecovery    time.Duration  // The longest time from healing all faults until every client was served.
	hostStallTime      time.Duration  // Total time in which the host was stalled.
	faultTime          time.Duration  // Total time in which faults were injected.
	faults             map[string]int // Faults that took effect, by kind. Every available kind has an entry.
	noEffect           map[string]int // Faults that had no effect, by kind.
	losses             int            // Sessions that were lost.
	excused            int            // Lost sessions that a fault explains.
	abortErr           error          // The error that aborted the run, or nil.
	operations         map[string]int
	historySize        int // Operations that were recorded.
	revisions          uint64
	checked            []check.Count
	violations         []string
	stuck              bool // A client made no progress, and the run was aborted.
}

// faultKinds returns how many kinds of faults took effect.
func (r *report) faultKinds() (kinds int) {
	for _, n := range r.faults {
		if n > 0 {
			kinds++
		}
	}
	return kinds
}

// maxReportedViolations limits the violations in a report.
const maxReportedViolations = 50

func (r *report) print(w io.Writer) {
	fmt.Fprintf(w, "\nseed %d, %d nodes, %v\n\n", r.cfg.seed, r.cfg.nodes, r.took.Round(time.Second))
	for _, k := range slices.Sorted(maps.Keys(r.operations)) {
		fmt.Fprintf(w, "%10d  %s\n", r.operations[k], k)
	}
	fmt.Fprintf(w, "\n%d operations and %d revisions checked; %d sessions were lost, %d of them because of faults\n",
		r.historySize, r.revisions, r.losses, r.excused)
	fmt.Fprintf(w, "after all faults had healed, every client was served within %v; the host stalled for %v\n",
		r.slowestRecovery.Round(time.Millisecond), r.hostStallTime.Round(time.Millisecond))
	if r.abortErr != nil {
		fmt.Fprintf(w, "THE RUN WAS ABORTED: %v\n", r.abortErr)
	}
	r.toTally().Print(w)
	if len(r.violations) == 0 && r.abortErr == nil {
		fmt.Fprintln(w, "no violation")
	} else {
		fmt.Fprintf(w, "%d violations; logs and diagnostics are in %s\n", len(r.violations), r.dir)
	}
}

// toTally converts the report to the format that all chaos commands share.
func (r *report) toTally() *runs.Tally {
	t := runs.New()
	for k, n := range r.faults {
		t.Faults[k] = uint64(n)
	}
	for k, n := range r.noEffect {
		t.Vain[k] = uint64(n)
	}
	if r.cfg.hasAllWorkloads() { // Other runs are not expected to exercise every checker.
		for _, c := range r.checked {
			t.Judged[c.Checker+": "+c.What] = uint64(c.N)
		}
	}
	for _, v := range r.violations[:min(len(r.violations), maxReportedViolations)] {
		t.Found = append(t.Found, runs.Violation{Property: "real processes", What: v, Replay: r.cfg.replayCommand()})
	}
	t.Active = r.faultTime.Seconds()
	t.Counts[runs.Checked] = uint64(r.historySize)
	t.Counts[runs.PowerCuts] = uint64(r.unsyncedDataLosses)
	return t
}

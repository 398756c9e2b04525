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

// report is what a run found.
type report struct {
	cfg        config
	dir        string
	took       time.Duration
	cuts       int            // disks whose power was cut, in that mode
	power      int64          // disks that lost what was not synced, in either
	slowest    time.Duration  // until every client was served after everything had healed
	held       time.Duration  // for how long the machine held something up
	active     time.Duration  // in which faults were brought
	faults     map[string]int // that took effect; 0: of a kind that might have
	vain       map[string]int // that did not
	losses     int            // of sessions
	excused    int            // of them, by faults
	broken     error          // why the run could not go on; nil: it did
	operations map[string]int
	history    int // operations that were recorded
	revisions  uint64
	judged     []check.Count
	violations []string
	stuck      bool // a client made no progress, and the run was broken off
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

// mostShown is how many violations are reported.
const mostShown = 50

func (r *report) print(w io.Writer) {
	fmt.Fprintf(w, "\nseed %d, %d nodes, %v\n\n", r.cfg.seed, r.cfg.nodes, r.took.Round(time.Second))
	for _, k := range slices.Sorted(maps.Keys(r.operations)) {
		fmt.Fprintf(w, "%10d  %s\n", r.operations[k], k)
	}
	fmt.Fprintf(w, "\n%d operations and %d revisions judged; %d sessions were lost, %d of them because of faults\n", r.history, r.revisions, r.losses, r.excused)
	fmt.Fprintf(w, "after everything had healed every client was served within %v; the machine held something up for %v\n",
		r.slowest.Round(time.Millisecond), r.held.Round(time.Millisecond))
	if r.broken != nil {
		fmt.Fprintf(w, "THE RUN WAS BROKEN OFF: %v\n", r.broken)
	}
	r.tally().Print(w)
	if len(r.violations) == 0 && r.broken == nil {
		fmt.Fprintln(w, "no violation")
	} else {
		fmt.Fprintf(w, "%d violations; logs and diagnostics are in %s\n", len(r.violations), r.dir)
	}
}

// tally is what was done and found.
func (r *report) tally() *runs.Tally {
	t := runs.New()
	for k, n := range r.faults {
		t.Faults[k] = uint64(n)
	}
	for k, n := range r.vain {
		t.Vain[k] = uint64(n)
	}
	if r.cuts == 0 { // otherwise little but power cuts is to come up
		for _, c := range r.judged {
			t.Judged[c.Checker+": "+c.What] = uint64(c.N)
		}
	}
	for _, v := range r.violations[:min(len(r.violations), mostShown)] {
		t.Found = append(t.Found, runs.Violation{Property: "real processes", What: v, Replay: r.cfg.command()})
	}
	t.Active = r.active.Seconds()
	t.Counts[runs.Checked] = uint64(r.history)
	t.Counts[runs.PowerCuts] = uint64(r.power)
	return t
}

package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"time"

	"github.com/conch-lock/conch/chaos/runs"
	"github.com/conch-lock/conch/chaos/sim"
)

// seedBatch holds the settings for simulating a range of seeds.
type seedBatch struct {
	From, Seeds, Step uint64
	Length, Budget    time.Duration
	Work              sim.Work // If zero, each seed picks its own workload.
	Links             sim.Links
	MaxViolations     int // The batch stops after this many violations.
	RegressionSeeds   bool
	Released          bool // The released state machine applies the same entries.
	Complete          bool // Every kind of fault and every situation must occur.
	Jobs              int
	ReportFile        string // May be empty.
	Replay            string // The single run to replay. Empty for a range of seeds.
}

// These are the names of the counters that only the simulation has.
const (
	virtualSecondsCounter = "seconds of virtual time"
	eventsCounter         = "events"
	entriesCounter        = "entries"
	matchedEntriesCounter = "entries with the same outcome in the release"
)

// newTally returns a tally with a count of 0 for every kind of fault and every situation.
func newTally() *runs.Tally {
	var none sim.Tally
	t := runs.New()
	t.Judged, t.Faults = none.Counts()
	return t
}

// addToTally adds the counts of one run to a tally.
func addToTally(t *runs.Tally, r *sim.Report) {
	one := runs.New()
	one.Judged, one.Faults = r.Tally.Counts()
	one.Counts = map[string]uint64{
		virtualSecondsCounter: uint64(r.Virtual.Round(time.Second) / time.Second),
		eventsCounter:         r.Events,
		entriesCounter:        r.Entries,
		matchedEntriesCounter: r.Matched,
		runs.Checked:          r.Checked,
		runs.Crashes:          one.Judged["node crashed"],
		runs.Corruptions:      one.Judged["files of a node damaged"],
	}
	t.Add(one)
}

// runSeeds runs the seeds one after the other in this process.
func (b *seedBatch) runSeeds(t *runs.Tally) {
	start := time.Now()
	watch := watchdog{out: os.Stderr, exit: func(hung runs.Violation) {
		// The hung run is stuck in another goroutine, and does not modify the tally.
		os.Exit(reportHang(t, hung, b.ReportFile, os.Stderr))
	}}
	if b.RegressionSeeds {
		for _, g := range sim.RegressionSeeds() {
			c, err := sim.Parse(g.Run)
			if err != nil {
				fmt.Fprintln(os.Stderr, "chaos sim:", err)
				os.Exit(2)
			}
			b.runSeed(t, c, watch)
		}
	}
	for i := uint64(0); i < b.Seeds && len(t.Found) < b.MaxViolations; i++ {
		if b.Budget > 0 && i > 0 && time.Since(start) > b.Budget {
			break
		}
		c := sim.Config{Seed: b.From + i*b.Step, Work: b.Work, Links: b.Links}
		if b.Length != sim.Length {
			c.Length = b.Length
		}
		b.runSeed(t, c, watch)
		t.Counts[runs.Seeds]++
		if (i+1)%2000 == 0 {
			fmt.Fprintf(os.Stderr, "%d seeds in %v\n", i+1, time.Since(start).Round(time.Second))
		}
	}
}

// runSeed runs one seed, and shrinks the run if it fails.
func (b *seedBatch) runSeed(t *runs.Tally, c sim.Config, watch watchdog) {
	done := watch.startTimer("the run of a seed", (&sim.Violation{Config: c}).Replay(), runTimeout)
	r, err := sim.Run(c)
	done()
	addToTally(t, &r)
	var v *sim.Violation
	if !errors.As(err, &v) {
		if err != nil { // The configuration is invalid.
			fmt.Fprintf(os.Stderr, "chaos sim: %v: %v\n", c, err)
			os.Exit(2)
		}
		return
	}
	// Report the violation immediately, because the summary of a long batch comes much later.
	fmt.Fprintf(os.Stderr, "VIOLATION: %v\nshrinking the run ...\n", v)
	done = watch.startTimer("shrinking a run that violates "+string(v.Property), v.Replay(), shrinkTimeout)
	small := sim.Shrinker{}.Shrink(v)
	done()
	fmt.Fprintf(os.Stderr, "replay: %s\nas found: %s\n", small.Replay(), v.Replay())
	t.Found = append(t.Found, runs.Violation{
		Property: string(v.Property), What: v.What, Replay: small.Replay(), Full: v.Replay(),
	})
}

// processCount returns the number of processes to use, so that each process has at least one seed.
func (b *seedBatch) processCount() int { return int(min(uint64(b.Jobs), b.Seeds)) }

// errInterrupted is the error of a batch that a signal ended.
var errInterrupted = errors.New("interrupted")

// runInProcesses divides the seeds among child processes, because runs within one process must not overlap. The children exit when
// this process is interrupted or exits.
func (b *seedBatch) runInProcesses(jobs int) (*runs.Tally, error) {
	total := newTally()
	self, err := os.Executable()
	if err != nil {
		return total, err
	}
	dir, err := os.MkdirTemp("", "simulate")
	if err != nil {
		return total, err
	}
	defer os.RemoveAll(dir)
	ctx, stop := runs.SignalContext()
	defer stop()
	var wait sync.WaitGroup
	var mu sync.Mutex
	for j := range uint64(jobs) {
		file := filepath.Join(dir, fmt.Sprint(j))
		cmd := exec.Command(self, "sim",
			"-seed", fmt.Sprint(b.From+j*b.Step), "-step", fmt.Sprint(b.Step*uint64(jobs)),
			"-seeds", fmt.Sprint((b.Seeds+uint64(jobs)-1-j)/uint64(jobs)), "-length", b.Length.String(),
			"-violations", fmt.Sprint(b.MaxViolations), fmt.Sprint("-graveyard=", b.RegressionSeeds && j == 0),
			"-released=false", "-report", file)
		if b.Work != 0 {
			cmd.Args = append(cmd.Args, "-work", b.Work.String())
		}
		if b.Links != 0 {
			cmd.Args = append(cmd.Args, "-links", b.Links.String())
		}
		if b.Budget > 0 {
			cmd.Args = append(cmd.Args, "-for", b.Budget.String())
		}
		cmd.Env = simulationEnv()
		var out bytes.Buffer
		cmd.Stdout, cmd.Stderr = &out, os.Stderr
		wait.Go(func() {
			err := runs.Execute(ctx, cmd)
			part, fileErr := runs.Read(file)
			mu.Lock()
			defer mu.Unlock()
			if fileErr != nil {
				total.Found = append(total.Found, runs.Violation{
					Property: string(sim.Harness), What: fmt.Sprintf("a process ended without a report: %v\n%s", err, out.Bytes()),
				})
				return
			}
			total.Add(part)
		})
	}
	wait.Wait()
	if ctx.Err() != nil {
		return total, errInterrupted
	}
	return total, nil
}

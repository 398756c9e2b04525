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

// batch is many seeds.
type batch struct {
	From, Seeds, Step uint64
	Length, Budget    time.Duration
	Work              sim.Work // 0: the seed draws it
	Most              int      // violations
	Graveyard         bool
	Released          bool // the released state machine applies the same entries
	Complete          bool // everything must happen
	Jobs              int
	Into              string // the file of the report; empty: none
	Replay            string // the one run to repeat; empty: many seeds
}

// What is counted of the simulation alone.
const (
	virtual = "seconds of virtual time"
	events  = "events"
	entries = "entries"
	matched = "entries with the same outcome in the release"
)

// newTally has every fault and situation, none of which has happened.
func newTally() *runs.Tally {
	var none sim.Tally
	t := runs.New()
	t.Judged, t.Faults = none.Counts()
	return t
}

// take adds one run to what was done.
func take(t *runs.Tally, r *sim.Report) {
	one := runs.New()
	one.Judged, one.Faults = r.Tally.Counts()
	one.Counts = map[string]uint64{
		virtual: uint64(r.Virtual.Round(time.Second) / time.Second), events: r.Events, entries: r.Entries, matched: r.Matched,
		runs.Checked: r.Checked, runs.Crashes: one.Judged["node crashed"], runs.Injections: one.Judged["files of a node damaged"],
	}
	t.Add(one)
}

// run runs them one after the other.
func (b *batch) run(t *runs.Tally) {
	start := time.Now()
	watch := watchdog{out: os.Stderr, exit: func(hung runs.Violation) {
		// The run that hangs is in the other goroutine and adds nothing to it.
		os.Exit(hangs(t, hung, b.Into, os.Stderr))
	}}
	if b.Graveyard {
		for _, g := range sim.RegressionSeeds() {
			c, err := sim.Parse(g.Run)
			if err != nil {
				fmt.Fprintln(os.Stderr, "chaos sim:", err)
				os.Exit(2)
			}
			b.add(t, c, watch)
		}
	}
	for i := uint64(0); i < b.Seeds && len(t.Found) < b.Most; i++ {
		if b.Budget > 0 && i > 0 && time.Since(start) > b.Budget {
			break
		}
		c := sim.Config{Seed: b.From + i*b.Step, Work: b.Work}
		if b.Length != sim.Length {
			c.Length = b.Length
		}
		b.add(t, c, watch)
		t.Counts[runs.Seeds]++
		if (i+1)%2000 == 0 {
			fmt.Fprintf(os.Stderr, "%d seeds in %v\n", i+1, time.Since(start).Round(time.Second))
		}
	}
}

// add runs one seed, and makes it smaller when it fails.
func (b *batch) add(t *runs.Tally, c sim.Config, watch watchdog) {
	done := watch.over("the run of a seed", (&sim.Violation{Config: c}).Replay(), mostOfARun)
	r, err := sim.Run(c)
	done()
	take(t, &r)
	var v *sim.Violation
	if !errors.As(err, &v) {
		if err != nil { // there is no such run
			fmt.Fprintf(os.Stderr, "chaos sim: %v: %v\n", c, err)
			os.Exit(2)
		}
		return
	}
	// At once, and of every process: a long run says the rest when it ends.
	fmt.Fprintf(os.Stderr, "VIOLATION: %v\nit is made smaller ...\n", v)
	done = watch.over("making a run smaller that breaks "+string(v.Property), v.Replay(), mostOfAShrink)
	small := sim.Shrinker{}.Shrink(v)
	done()
	fmt.Fprintf(os.Stderr, "replay: %s\nas found: %s\n", small.Replay(), v.Replay())
	t.Found = append(t.Found, runs.Violation{
		Property: string(v.Property), What: v.What, Replay: small.Replay(), Full: v.Replay(),
	})
}

// processes is how many are worth having: each has a seed at least.
func (b *batch) processes() int { return int(min(uint64(b.Jobs), b.Seeds)) }

// errInterrupted is the error of a batch that a signal ended.
var errInterrupted = errors.New("interrupted")

// shared has several processes run the seeds: within one, runs must not overlap.
// They end when this one is asked to end, and with it.
func (b *batch) shared(jobs int) (*runs.Tally, error) {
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
	ctx, stop := runs.Context()
	defer stop()
	var wait sync.WaitGroup
	var mu sync.Mutex
	for j := range uint64(jobs) {
		file := filepath.Join(dir, fmt.Sprint(j))
		cmd := exec.Command(self, "sim",
			"-seed", fmt.Sprint(b.From+j*b.Step), "-step", fmt.Sprint(b.Step*uint64(jobs)),
			"-seeds", fmt.Sprint((b.Seeds+uint64(jobs)-1-j)/uint64(jobs)), "-length", b.Length.String(),
			"-violations", fmt.Sprint(b.Most), fmt.Sprint("-graveyard=", b.Graveyard && j == 0), "-released=false", "-report", file)
		if b.Work != 0 {
			cmd.Args = append(cmd.Args, "-work", b.Work.String())
		}
		if b.Budget > 0 {
			cmd.Args = append(cmd.Args, "-for", b.Budget.String())
		}
		cmd.Env = environment()
		var out bytes.Buffer
		cmd.Stdout, cmd.Stderr = &out, os.Stderr
		wait.Go(func() {
			err := runs.Execute(ctx, cmd)
			part, wrong := runs.Read(file)
			mu.Lock()
			defer mu.Unlock()
			if wrong != nil {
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

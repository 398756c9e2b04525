package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/chaos/runs"
	"github.com/conch-lock/conch/chaos/sim"
)

// nightly is from how many seeds on a run must have met every situation.
const nightly = 10_000

// garbage is how much gathers before it is collected: a heap is never collected
// below 4 MiB times the percentage that is set.
const garbage = 160 << 20

// simulation runs seeds of the simulation and reports what happened.
//
//	go run ./chaos sim -seed 42                        one run, line by line
//	go run ./chaos sim -seed "42 nodes=3 faults=3,7"   a run that was made smaller
//	go run ./chaos sim -seeds 5000                     many seeds, with a summary
//	go run ./chaos sim -for 10m -seed 7000 -jobs 2     as many as there is time for
//
// The program builds itself again with the released state machine, which applies the
// same entries and must come to the same state; -released=false leaves that out, and
// so does a clone without history.
//
// Before many seeds it runs the graveyard: the seeds that failed once. A run that fails
// is made smaller, and the command that repeats it is printed. A run that takes more
// than five minutes of real time fails, and is named with the stacks of its goroutines.
// A batch of 10,000 seeds, or one with -complete, fails when a kind of fault or a
// situation never occurred.
func simulation(args []string) int {
	fail := func(err error) int {
		fmt.Fprintln(os.Stderr, "chaos sim:", err)
		return 2
	}
	b, err := parse(args)
	if err != nil {
		return fail(err)
	}
	if b.Released && plain() {
		code, err := besideRelease(args)
		if err == nil {
			return code
		}
		fmt.Fprintln(os.Stderr, "chaos sim: with the released state machine beside:", err)
		if !errors.Is(err, released.ErrNoHistory) {
			return 2
		}
	}

	// A run is short and its garbage small: it is collected when there is a lot.
	debug.SetGCPercent(garbage / (4 << 20) * 100)
	debug.SetMemoryLimit(2 * garbage)
	hugeHeap(garbage)
	if b.Replay != "" {
		return one(b.Replay)
	}
	start, done := time.Now(), newTally()
	if n := b.processes(); n > 1 {
		if done, err = b.shared(n); err != nil {
			return fail(err)
		}
	} else {
		b.run(done)
	}
	fmt.Printf("seeds from %d, in %v\n", b.From, time.Since(start).Round(time.Second))
	done.Print(os.Stdout) // before anything else can go wrong
	missing := slices.Concat(done.Never(), done.Unjudged())
	if len(missing) > 0 {
		fmt.Printf("never happened: %q\n", missing)
	}
	failed := len(done.Found) > 0 || len(missing) > 0 && (b.Complete || done.Counts[runs.Seeds] >= nightly)
	if b.Into != "" {
		if err := done.Write(b.Into); err != nil && !failed {
			return fail(err)
		}
	}
	if failed {
		return 1
	}
	return 0
}

// parse reads the flags and refuses what makes no sense, before anything runs.
func parse(args []string) (*batch, error) {
	b, seed := &batch{}, ""
	f := flag.NewFlagSet("chaos sim", flag.ExitOnError)
	f.StringVar(&seed, "seed", "", "the run to repeat, line by line; with -seeds or -for the first of many seeds")
	f.Uint64Var(&b.Seeds, "seeds", 200, "how many seeds")
	f.DurationVar(&b.Budget, "for", 0, "run seeds for so long, and one at least; 0: all that -seeds says")
	f.StringVar(&b.Into, "report", "", "a file for what was done and found, as JSON")
	f.DurationVar(&b.Length, "length", sim.Length, "virtual time with faults, for each seed")
	work := f.String("work", "", "what clients do in all runs, such as exclusive,keys, or the kind of run: crowd, ailing (one node is down or slow, or many locks end), damaged (files) or rights (they and quotas change meanwhile)")
	f.Uint64Var(&b.Step, "step", 1, "from one seed to the next")
	f.IntVar(&b.Jobs, "jobs", 1, "processes that share the seeds")
	f.IntVar(&b.Most, "violations", 1, "stop after so many")
	f.BoolVar(&b.Graveyard, "graveyard", true, "begin with the seeds that failed once")
	f.BoolVar(&b.Released, "released", true, "have the released state machine apply the same entries, where the repository's history is there and the build has no tags")
	f.BoolVar(&b.Complete, "complete", false, "fail when a situation never happened; always so from 10,000 seeds on")
	_ = f.Parse(args) // it exits on an error
	set := map[string]bool{}
	f.Visit(func(f *flag.Flag) { set[f.Name] = true })
	delete(set, "released") // it goes with every other
	if f.NArg() > 0 {
		return nil, fmt.Errorf("unexpected argument %q: a run to repeat is -seed %q", f.Arg(0), f.Arg(0))
	}
	if set["seed"] && !set["seeds"] && !set["for"] {
		if len(set) > 1 {
			return nil, errors.New("-seed repeats one run and no other flag goes with it: what can be chosen stands in it, such as -seed \"42 length=6s\"; many seeds need -seeds or -for")
		}
		if b.Replay = seed; seed == "" {
			return nil, errors.New("-seed is empty: a number is needed")
		}
		return b, nil
	}
	b.From = 1
	if set["seed"] {
		var err error
		if b.From, err = strconv.ParseUint(seed, 10, 64); err != nil {
			return nil, fmt.Errorf("-seed %q: the first of many seeds is a number", seed)
		}
	}
	if set["work"] {
		c, err := sim.Parse("1 work=" + *work)
		if err != nil {
			return nil, fmt.Errorf("-work: %w", err)
		}
		b.Work = c.Work
	}
	if set["for"] && !set["seeds"] {
		b.Seeds = 1 << 62 // time ends it
	}
	switch {
	case b.Seeds < 1 || b.Step < 1 || b.Most < 1 || b.Jobs < 1:
		return nil, fmt.Errorf("-seeds %d -step %d -violations %d -jobs %d: each must be at least 1", b.Seeds, b.Step, b.Most, b.Jobs)
	case b.Length <= 0 || b.Budget < 0 || set["for"] && b.Budget == 0:
		return nil, fmt.Errorf("-length %v -for %v: both must be above 0", b.Length, b.Budget)
	case b.Into != "":
		return b, runs.Writable(b.Into)
	}
	return b, nil
}

// one runs one seed and prints everything.
func one(seed string) int {
	cfg, err := sim.Parse(seed)
	if err != nil {
		fmt.Fprintln(os.Stderr, "chaos sim:", err)
		return 2
	}
	cfg.Log = os.Stdout
	r, err := sim.Run(cfg)
	var v *sim.Violation
	if err != nil && !errors.As(err, &v) {
		fmt.Fprintln(os.Stderr, "chaos sim:", err)
		return 2
	}
	fmt.Printf("%v: %v virtual, %d events, %d entries, trace %016x\n", r.Config, r.Virtual, r.Events, r.Entries, r.Trace)
	if err != nil {
		fmt.Println("VIOLATION:", err)
		return 1
	}
	return 0
}

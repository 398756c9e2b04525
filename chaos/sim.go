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

// fullCoverageSeeds is the number of seeds from which a batch must have reached every situation.
const fullCoverageSeeds = 10_000

// gcThreshold is how much garbage accumulates before a collection. The Go runtime never collects a heap below 4 MiB times the GC
// percentage.
const gcThreshold = 160 << 20

// runSimulation runs seeds of the simulation and reports the results.
//
//	go run ./chaos sim -seed 42                        one run, line by line
//	go run ./chaos sim -seed "42 nodes=3 faults=3,7"   a run that was shrunk
//	go run ./chaos sim -seeds 5000                     many seeds, with a summary
//	go run ./chaos sim -for 10m -seed 7000 -jobs 2     as many seeds as fit into the time
//
// The program rebuilds itself with the released state machine, which applies the same entries and must reach the same state. That step
// is skipped with -released=false, and in a clone without history.
//
// A batch starts with the regression seeds, which have failed before. A failed run is shrunk, and the command that reproduces the
// failure is printed. A run that takes more than five minutes of real time fails, and its goroutine stacks are printed. A batch of
// 10,000 seeds, or a batch with -complete, also fails if a kind of fault or a situation never occurred.
func runSimulation(args []string) int {
	fail := func(err error) int {
		fmt.Fprintln(os.Stderr, "chaos sim:", err)
		return 2
	}
	b, err := parseSimFlags(args)
	if err != nil {
		return fail(err)
	}
	if b.Released && isPlainBuild() {
		code, err := rerunWithRelease(args)
		if err == nil {
			return code
		}
		fmt.Fprintln(os.Stderr, "chaos sim: cannot compare with the released state machine:", err)
		if !errors.Is(err, released.ErrNoHistory) {
			return 2
		}
	}

	// Runs are short and keep little memory alive, so collect garbage rarely.
	debug.SetGCPercent(gcThreshold / (4 << 20) * 100)
	debug.SetMemoryLimit(2 * gcThreshold)
	adviseHugePages(gcThreshold)
	if b.Replay != "" {
		return replaySeed(b.Replay)
	}
	start, done := time.Now(), newTally()
	if n := b.processCount(); n > 1 {
		done, err = b.runInProcesses(n)
		if err != nil {
			return fail(err)
		}
	} else {
		b.runSeeds(done)
	}
	fmt.Printf("seeds from %d, in %v\n", b.From, time.Since(start).Round(time.Second))
	done.Print(os.Stdout) // Print the results before anything else can fail.
	missing := slices.Concat(done.MissingFaults(), done.MissingCases())
	if len(missing) > 0 {
		fmt.Printf("never happened: %q\n", missing)
	}
	failed := len(done.Found) > 0 || (len(missing) > 0 && (b.Complete || done.Counts[runs.Seeds] >= fullCoverageSeeds))
	if b.ReportFile != "" {
		if err := done.Write(b.ReportFile); err != nil && !failed {
			return fail(err)
		}
	}
	if failed {
		return 1
	}
	return 0
}

// parseSimFlags parses and validates the flags of chaos sim.
func parseSimFlags(args []string) (*seedBatch, error) {
	b, seed := &seedBatch{}, ""
	f := flag.NewFlagSet("chaos sim", flag.ExitOnError)
	f.StringVar(&seed, "seed", "", "run to replay with a full trace; with -seeds or -for, the first seed")
	f.Uint64Var(&b.Seeds, "seeds", 200, "number of seeds")
	f.DurationVar(&b.Budget, "for", 0, "run seeds for this duration, at least one seed; 0 runs all of -seeds")
	f.StringVar(&b.ReportFile, "report", "", "file for the JSON report")
	f.DurationVar(&b.Length, "length", sim.Length, "virtual time with faults, for each seed")
	work := f.String("work", "", "client workload, such as exclusive,keys, or a kind of run: crowd, ailing (a node is down or slow, or many locks end), damaged (corrupt files) or rights (changing permissions and quotas)")
	links := f.String("links", "", "distance between the nodes: near or distant (default distant for one seed in 8)")
	f.Uint64Var(&b.Step, "step", 1, "difference between consecutive seeds")
	f.IntVar(&b.Jobs, "jobs", 1, "number of parallel processes")
	f.IntVar(&b.MaxViolations, "violations", 1, "stop after this many violations")
	f.BoolVar(&b.RegressionSeeds, "graveyard", true, "run the regression seeds first")
	f.BoolVar(&b.Released, "released", true, "compare with the released state machine; needs the Git history and a build without tags")
	f.BoolVar(&b.Complete, "complete", false, "fail if a situation never occurred; implied by 10,000 seeds or more")
	_ = f.Parse(args) // Parse exits on an error.
	set := map[string]bool{}
	f.Visit(func(f *flag.Flag) { set[f.Name] = true })
	delete(set, "released") // This flag can be combined with any other flag.
	if f.NArg() > 0 {
		return nil, fmt.Errorf("unexpected argument %q: to replay a run, use -seed %q", f.Arg(0), f.Arg(0))
	}
	if set["seed"] && !set["seeds"] && !set["for"] {
		if len(set) > 1 {
			return nil, errors.New("-seed replays one run and takes no other flags: put settings into its value, such as -seed \"42 length=6s\"; for several seeds, add -seeds or -for")
		}
		b.Replay = seed
		if seed == "" {
			return nil, errors.New("-seed must not be empty")
		}
		return b, nil
	}
	b.From = 1
	if set["seed"] {
		var err error
		b.From, err = strconv.ParseUint(seed, 10, 64)
		if err != nil {
			return nil, fmt.Errorf("-seed %q: must be a number when used with -seeds or -for", seed)
		}
	}
	if set["work"] {
		c, err := sim.Parse("1 work=" + *work)
		if err != nil {
			return nil, fmt.Errorf("-work: %w", err)
		}
		b.Work = c.Work
	}
	if set["links"] {
		c, err := sim.Parse("1 links=" + *links)
		if err != nil {
			return nil, fmt.Errorf("-links: %w", err)
		}
		b.Links = c.Links
	}
	if set["for"] && !set["seeds"] {
		b.Seeds = 1 << 62 // The time limit ends the batch.
	}
	switch {
	case b.Seeds < 1 || b.Step < 1 || b.MaxViolations < 1 || b.Jobs < 1:
		return nil, fmt.Errorf("-seeds %d -step %d -violations %d -jobs %d: each must be at least 1",
			b.Seeds, b.Step, b.MaxViolations, b.Jobs)
	case b.Length <= 0 || b.Budget < 0 || (set["for"] && b.Budget == 0):
		return nil, fmt.Errorf("-length %v -for %v: both must be above 0", b.Length, b.Budget)
	case b.ReportFile != "":
		return b, runs.CheckWritable(b.ReportFile)
	}
	return b, nil
}

// replaySeed runs one seed, prints every event, and returns the exit code.
func replaySeed(seed string) int {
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

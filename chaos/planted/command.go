package planted

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/conch-lock/conch/chaos/planted/bug"
	"github.com/conch-lock/conch/internal/testing/tier"
)

// Command hunts the bugs that the flags choose and returns the exit status.
func Command(args []string) int {
	f := flag.NewFlagSet("chaos planted", flag.ExitOnError)
	names := f.String("bugs", "", "which bugs, by name, with commas between; empty: all")
	seeds := f.Int("seeds", 300, "how many seeds of the simulation a bug may survive")
	first := f.Bool("first", false, "stop with each bug at the first that finds it")
	alone := f.Bool("simulation", false, "run the simulation alone")
	in := tier.Full
	f.Func("tier", "run only the tests of a `tier`, quick or ci, to count the bugs that it finds by itself", func(name string) (err error) {
		in, err = tier.Parse(name)
		return err
	})
	_ = f.Parse(args) // it exits on an error
	if *alone && in != tier.Full {
		fmt.Fprintln(os.Stderr, "chaos planted: -simulation cannot be combined with -tier")
		return 2
	}
	if f.NArg() > 0 || *seeds < 1 {
		fmt.Fprintln(os.Stderr, "chaos planted: no arguments and at least 1 seed are allowed")
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	r := &runner{seeds: *seeds, first: *first, alone: *alone, tier: in, out: os.Stdout, layers: map[string]*layer{}}
	survivors, err := run(ctx, r, *names)
	if err != nil {
		fmt.Fprintf(os.Stderr, "chaos planted: %v\n", err)
		return 2
	}
	for _, b := range survivors {
		fmt.Printf("SURVIVED: %s: %s\n", b, b.Breaks())
	}
	return min(len(survivors), 1)
}

func run(ctx context.Context, r *runner, names string) (survivors []bug.Bug, err error) {
	bugs := bug.All()
	if names != "" {
		bugs = nil
		for _, name := range strings.Split(names, ",") {
			b, err := bug.Find(name)
			if err != nil {
				return nil, err
			}
			bugs = append(bugs, b)
		}
	}
	if r.bin, err = os.MkdirTemp("", "planted-"); err != nil {
		return nil, err
	}
	defer os.RemoveAll(r.bin)
	if err := r.plant(ctx); err != nil {
		return nil, err
	}
	start := time.Now()
	results, err := r.all(ctx, bugs)
	if err != nil {
		return nil, err
	}
	simulated, wider, tested := 0, 0, 0
	for _, res := range results {
		if res.simulation != nil {
			simulated++
		}
		if res.wider != nil {
			wider++
		}
		if res.tests != nil {
			tested++
		}
		if res.survived() {
			survivors = append(survivors, res.bug)
		}
	}
	fmt.Printf("\n%d bugs in %v: the simulation found %d, with damaged files %d, tests %d, and %d survived\n",
		len(results), time.Since(start).Round(time.Second), simulated, wider, tested, len(survivors))
	return survivors, nil
}

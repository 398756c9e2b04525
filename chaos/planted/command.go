package planted

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/conch-lock/conch/chaos/planted/bug"
	"github.com/conch-lock/conch/testkit/tier"
)

// Command runs "chaos planted" with the given flags, and returns the exit code.
func Command(args []string) int {
	f := flag.NewFlagSet("chaos planted", flag.ExitOnError)
	names := f.String("bugs", "", "comma-separated names of the bugs to test (default all)")
	seeds := f.Int("seeds", 300, "how many seeds of the simulation a bug may survive")
	first := f.Bool("first", false, "stop at the first test that finds each bug")
	simulationOnly := f.Bool("simulation", false, "run only the simulation")
	length := f.Duration("for", 0, "start no further bug after this time (default no limit)")
	var in tier.Tier
	f.Func("tier", "run only the tests of a `tier`, quick or ci, to count the bugs that it finds by itself", func(name string) (err error) {
		in, err = tier.Parse(name)
		if err != nil || in.IsSuite() {
			return errors.New("must be quick or ci")
		}
		return err
	})
	_ = f.Parse(args) // Parse exits on an error.
	if *simulationOnly && in != "" {
		fmt.Fprintln(os.Stderr, "chaos planted: -simulation cannot be combined with -tier")
		return 2
	}
	if f.NArg() > 0 || *seeds < 1 {
		fmt.Fprintln(os.Stderr, "chaos planted: the command takes no arguments, and -seeds must be at least 1")
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	r := &runner{seeds: *seeds, stopAtFirst: *first, simulationOnly: *simulationOnly, tier: in, out: os.Stdout, layers: map[string]*layer{}}
	if *length > 0 {
		r.deadline = time.Now().Add(*length)
	}
	survivors, err := runPlantedBugs(ctx, r, *names)
	if err != nil {
		fmt.Fprintf(os.Stderr, "chaos planted: %v\n", err)
		return 2
	}
	for _, b := range survivors {
		fmt.Printf("SURVIVED: %s: %s\n", b, b.Description())
	}
	return min(len(survivors), 1)
}

func runPlantedBugs(ctx context.Context, r *runner, names string) (survivors []bug.Bug, err error) {
	bugs := bug.All()
	if names != "" {
		bugs = nil
		for name := range strings.SplitSeq(names, ",") {
			b, err := bug.Find(name)
			if err != nil {
				return nil, err
			}
			bugs = append(bugs, b)
		}
	}
	r.binDir, err = os.MkdirTemp("", "planted-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(r.binDir)
	if err := r.prepareBuild(ctx); err != nil {
		return nil, err
	}
	start := time.Now()
	results, err := r.searchForBugs(ctx, bugs)
	if err != nil {
		return nil, err
	}
	simulated, extra, tested := 0, 0, 0
	for _, res := range results {
		if res.simulation != nil {
			simulated++
		}
		if res.extra != nil {
			extra++
		}
		if res.tests != nil {
			tested++
		}
		if res.survived() {
			survivors = append(survivors, res.bug)
		}
	}
	fmt.Printf("\n%d of %d bugs in %v: the simulation found %d, with damaged files %d, tests %d, and %d survived\n",
		len(results), len(bugs), time.Since(start).Round(time.Second), simulated, extra, tested, len(survivors))
	return survivors, nil
}

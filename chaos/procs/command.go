//go:build linux

package procs

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
	"unicode"

	"github.com/conch-lock/conch/chaos/runs"
	"github.com/conch-lock/conch/testkit/cluster"
)

// Command runs "chaos procs" with the given flags, and returns the exit code.
func Command(args []string) int {
	if spec := os.Getenv(clientSpecVariable); spec != "" {
		return runClientProcess(spec) // A run started this process as a client. See worker.go.
	}
	if spec := os.Getenv(contenderSpecVariable); spec != "" {
		return runContenderProcess(spec)
	}
	var cfg config
	f := flag.NewFlagSet("chaos procs", flag.ExitOnError)
	cfg.registerFlags(f)
	_ = f.Parse(args) // Parse exits on an error.
	if f.NArg() > 0 || (cfg.nodes != 3 && cfg.nodes != 5) || cfg.maxActiveFaults < 1 || cfg.length <= 0 ||
		cfg.faultInterval <= 0 || cfg.healInterval <= 0 || cfg.powerCuts < 0 {
		fmt.Fprintln(os.Stderr,
			"chaos procs: the command takes no arguments, -nodes must be 3 or 5, and durations and counts must be positive")
		return 2
	}
	if err := cfg.checkSiteFlags(); err != nil {
		fmt.Fprintln(os.Stderr, "chaos procs:", err)
		return 2
	}
	if cfg.powerCuts > 0 {
		cfg.diskFaults, cfg.loopback = true, true
	}
	if cfg.seed == 0 {
		cfg.seed = uint64(time.Now().UnixNano()) % 1e9
	}
	if cfg.reportFile != "" {
		if err := runs.CheckWritable(cfg.reportFile); err != nil {
			fmt.Fprintln(os.Stderr, "chaos procs:", err)
			return 2
		}
	}
	cfg.out = os.Stdout
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	r, err := runChaos(ctx, cfg)
	if err != nil {
		fmt.Fprintf(os.Stderr, "chaos procs: %v\nreplay: %s\n", err, cfg.replayCommand())
		return 2
	}
	r.print(os.Stdout)
	if cfg.reportFile != "" {
		if err := r.toTally().Write(cfg.reportFile); err != nil {
			fmt.Fprintln(os.Stderr, "chaos procs:", err)
			return 2
		}
	}
	if len(r.violations) > 0 {
		return 1
	}
	if r.abortErr != nil {
		return 2
	}
	return 0
}

// registerFlags defines the command's flags, and sets every field to its default.
func (cfg *config) registerFlags(f *flag.FlagSet) {
	f.DurationVar(&cfg.length, "for", 5*time.Minute, "how long to inject faults")
	f.Uint64Var(&cfg.seed, "seed", 0, "seed of the fault plan; 0 picks a seed from the clock")
	f.IntVar(&cfg.nodes, "nodes", 3, "number of nodes, 3 or 5")
	f.BoolVar(&cfg.diskFaults, "power", false, "also inject power cuts and disk faults; needs root")
	f.BoolVar(&cfg.loopback, "loopback", false, "no network namespaces, even as root")
	f.DurationVar(&cfg.faultInterval, "arrival", 3*time.Second, "mean time between faults")
	f.IntVar(&cfg.maxActiveFaults, "most", 4, "maximum number of concurrent faults")
	f.DurationVar(&cfg.healInterval, "calm", 30*time.Second, "mean time between the points at which all faults heal")
	f.IntVar(&cfg.powerCuts, "cuts", 0, "inject this many power cuts, of one or several nodes, and no other faults; needs root")
	f.StringVar(&cfg.binary, "binary", "", "conch binary to use instead of building one")
	f.StringVar(&cfg.reportFile, "report", "", "file for the JSON report")
	f.StringVar(&cfg.dir, "dir", "", "directory for data and logs (default a temporary directory, kept after a violation)")
	cfg.sites.registerFlags(f)
}

// replayCommand returns a command line that runs the same fault plan again, without the -dir and -report flags.
func (cfg config) replayCommand() string {
	all, same := flag.NewFlagSet("", flag.ContinueOnError), config{}
	same.registerFlags(all)
	same = cfg // The flags point to the fields of same.
	same.dir, same.reportFile = "", ""
	line := "go run ./chaos procs"
	all.VisitAll(func(f *flag.Flag) {
		switch v := f.Value.String(); {
		case v == f.DefValue:
		case v == "true":
			line += " -" + f.Name
		default:
			line += " -" + f.Name + " " + shellQuote(v)
		}
	})
	if path := os.Getenv(cluster.BinaryVariable); path != "" && cfg.binary == "" {
		line = cluster.BinaryVariable + "=" + shellQuote(path) + " " + line
	}
	return line
}

// shellQuote quotes s, if necessary, so that a shell reads s as one word.
func shellQuote(s string) string {
	if !strings.ContainsFunc(s, func(c rune) bool {
		return !strings.ContainsRune("-_./:", c) && !unicode.IsLetter(c) && !unicode.IsDigit(c)
	}) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

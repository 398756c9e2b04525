package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

const usage = `Cronleader runs each tick of a schedule once, on one of several workers.

  cronleader show                start a cluster and three workers, and kill the active worker
  cronleader run    --db FILE    run one worker; start any number of workers
  cronleader check  --db FILE    verify that no tick ran twice

Run a command with --help for its flags. --by selects how the workers coordinate: elector, locker or nothing.
`

var errUsage = errors.New("invalid usage")

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := runCommand(ctx, os.Args[1:], os.Stdout)
	switch {
	case err == nil || errors.Is(err, flag.ErrHelp):
	case errors.Is(err, errUsage):
		fmt.Fprintf(os.Stderr, "cronleader: %v\n%s", err, usage)
		os.Exit(64)
	default:
		fmt.Fprintf(os.Stderr, "cronleader: %v\n", err)
		os.Exit(1)
	}
}

// The values of --by, which selects how the workers coordinate.
const (
	byElector = "elector"
	byLocker  = "locker"
	byNothing = "nothing"
)

// settings holds the flags that all subcommands share.
type settings struct {
	db        string
	by        string
	endpoints []string
	every     time.Duration
	ttl       time.Duration
}

// runCommand runs the subcommand that args names.
func runCommand(ctx context.Context, args []string, out io.Writer) error {
	if len(args) == 0 {
		return fmt.Errorf("%w: missing command", errUsage)
	}
	var s settings
	flags := flag.NewFlagSet("cronleader "+args[0], flag.ContinueOnError)
	flags.StringVar(&s.db, "db", "", "SQLite `file` that records the ticks (default for show: a temporary file)")
	flags.DurationVar(&s.every, "every", 500*time.Millisecond, "interval between ticks, at least 100ms")
	endpoints := ""
	if args[0] != "check" {
		flags.StringVar(&s.by, "by", byElector, "how the workers coordinate: elector, locker, or nothing")
		flags.StringVar(&endpoints, "endpoints", os.Getenv("CONCH_ENDPOINTS"),
			"comma-separated cluster endpoints (default for show: a temporary cluster)")
		flags.DurationVar(&s.ttl, "ttl", 2*time.Second, "session TTL: how long an unresponsive worker stays active")
	}
	var do func() error
	switch args[0] {
	case "run":
		w := worker{out: out}
		flags.StringVar(&w.name, "name", fmt.Sprintf("pid-%d", os.Getpid()), "name of this worker in the output")
		do = func() error {
			w.settings = s
			return w.run(ctx)
		}
	case "check":
		gap := flags.Duration("gap", 0, "maximum gap between ticks (default: no limit)")
		do = func() error { return checkRuns(ctx, s, *gap, out) }
	case "show":
		binary := flags.String("conch", "", "conch `binary` for the temporary cluster (default: build it from source)")
		kills := flags.Int("kills", 2, "number of times to kill the active worker")
		do = func() error { return runDemo(ctx, s, *binary, *kills, out) }
	default:
		return fmt.Errorf("%w: unknown command %q", errUsage, args[0])
	}
	if err := flags.Parse(args[1:]); errors.Is(err, flag.ErrHelp) {
		return err
	} else if err != nil {
		return fmt.Errorf("%w: %w", errUsage, err)
	}
	if endpoints != "" {
		s.endpoints = strings.Split(endpoints, ",")
	}
	switch {
	case flags.NArg() > 0:
		return fmt.Errorf("%w: unexpected arguments %q", errUsage, flags.Args())
	case s.db == "" && args[0] != "show":
		return fmt.Errorf("%w: --db is required", errUsage)
	case s.every < 100*time.Millisecond:
		return fmt.Errorf("%w: --every must be at least 100ms, not %v", errUsage, s.every)
	case args[0] != "check" && s.by != byElector && s.by != byLocker && s.by != byNothing:
		return fmt.Errorf("%w: --by must be elector, locker or nothing, not %q", errUsage, s.by)
	}
	return do()
}

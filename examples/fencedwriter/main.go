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

	"github.com/conch-lock/conch/testkit/postgres"
)

const usage = `Fencedwriter deposits money into an account in an SQL database while it holds a Conch lock.

  fencedwriter race     run the whole demo: a paused writer resumes after it has lost the lock
  fencedwriter prepare  create the tables, and an account with its opening balance
  fencedwriter write    make one deposit

Run a command with --help for its flags. --dsn is the name of an SQLite file or postgres://….
`

var errUsage = errors.New("invalid usage")

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := runCommand(ctx, os.Args[1:], os.Stdin, os.Stdout)
	switch {
	case err == nil || errors.Is(err, flag.ErrHelp):
	case errors.Is(err, errUsage):
		fmt.Fprintf(os.Stderr, "fencedwriter: %v\n%s", err, usage)
		os.Exit(64)
	default:
		fmt.Fprintf(os.Stderr, "fencedwriter: %v\n", err)
		os.Exit(1)
	}
}

// settings holds the flags that all subcommands share.
type settings struct {
	dsn       string
	endpoints []string
	account   string
	ttl       time.Duration
	fence     string // fenceOn, fenceWrites or fenceOff
}

// The values of --fence.
const (
	fenceOn     = "on"     // advance the fence before reading, and check every write
	fenceWrites = "writes" // only check every write, which is not enough
	fenceOff    = "off"
)

// runCommand runs the subcommand that args names.
func runCommand(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	if len(args) == 0 {
		return fmt.Errorf("%w: missing command", errUsage)
	}
	s := settings{fence: fenceOn}
	flags := flag.NewFlagSet("fencedwriter "+args[0], flag.ContinueOnError)
	flags.StringVar(&s.dsn, "dsn", "", "`database`: the name of an SQLite file, or postgres://… (default for race: a temporary file)")
	flags.StringVar(&s.account, "account", "savings", "`name` of the account; its lock is account/NAME")
	endpoints := ""
	if args[0] != "prepare" {
		flags.StringVar(&endpoints, "endpoints", os.Getenv("CONCH_ENDPOINTS"),
			"comma-separated cluster endpoints (default for race: a temporary cluster)")
		flags.StringVar(&s.fence, "fence", s.fence,
			"on: advance the fence and check every write; writes: only check every write; off: neither")
		flags.DurationVar(&s.ttl, "ttl", 2*time.Second, "session TTL: how long an unresponsive writer keeps the lock")
	}
	var do func() error
	switch args[0] {
	case "prepare":
		cents := flags.Int64("cents", 0, "opening balance in cents")
		do = func() error { return prepareAccount(ctx, s, *cents) }
	case "write":
		w := writer{in: in, out: out}
		flags.StringVar(&w.name, "name", fmt.Sprintf("pid-%d", os.Getpid()), "name of this writer in the output")
		flags.Int64Var(&w.cents, "cents", 0, "amount to deposit, in cents")
		flags.BoolVar(&w.hold, "hold", false, "wait for a line on standard input before the first write")
		do = func() error {
			w.settings = s
			return w.run(ctx)
		}
	case "race":
		binary := flags.String("conch", "", "conch `binary` for the temporary cluster (default: build it from source)")
		startPostgres := flags.Bool("postgres", false, "start a temporary PostgreSQL server instead of using --dsn")
		do = func() error {
			if !*startPostgres {
				return runRace(ctx, s, *binary, out)
			}
			if s.dsn != "" {
				return fmt.Errorf("%w: --postgres and --dsn cannot be combined", errUsage)
			}
			server, err := postgres.Start()
			if err != nil {
				return err
			}
			s.dsn = server.DSN("conch", "postgres")
			return errors.Join(runRace(ctx, s, *binary, out), server.Stop())
		}
	default:
		return fmt.Errorf("%w: unknown command %q", errUsage, args[0])
	}
	if err := flags.Parse(args[1:]); errors.Is(err, flag.ErrHelp) {
		return err
	} else if err != nil {
		return fmt.Errorf("%w: %w", errUsage, err)
	}
	switch {
	case flags.NArg() > 0:
		return fmt.Errorf("%w: unexpected arguments %q", errUsage, flags.Args())
	case s.fence != fenceOn && s.fence != fenceWrites && s.fence != fenceOff:
		return fmt.Errorf("%w: --fence %q: must be on, writes or off", errUsage, s.fence)
	case s.account == "":
		return fmt.Errorf("%w: --account must not be empty", errUsage)
	case s.dsn == "" && args[0] != "race":
		return fmt.Errorf("%w: --dsn is required: an SQLite file or postgres://…", errUsage)
	}
	if endpoints != "" {
		s.endpoints = strings.Split(endpoints, ",")
	}
	return do()
}

// formatCents formats cents as a decimal amount.
func formatCents(cents int64) string { return fmt.Sprintf("%d.%02d", cents/100, cents%100) }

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

	"github.com/conch-lock/conch/examples/internal/postgres"
)

const usage = `Fencedwriter pays into an account in an SQL database under a lock of Conch.

  fencedwriter race     the whole demonstration: a paused writer wakes up late
  fencedwriter prepare  make the tables and an account with its first balance
  fencedwriter write    pay into the account once

Each has --help. --dsn is the name of an SQLite file or postgres://….
`

var errUsage = errors.New("wrong usage")

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := command(ctx, os.Args[1:], os.Stdin, os.Stdout)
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

// command runs the subcommand that args names.
func command(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	if len(args) == 0 {
		return fmt.Errorf("%w: name a command", errUsage)
	}
	s := settings{fence: fenceOn}
	flags := flag.NewFlagSet("fencedwriter "+args[0], flag.ContinueOnError)
	flags.StringVar(&s.dsn, "dsn", "", "`database`: the name of an SQLite file, or postgres://… (race: default a temporary SQLite file)")
	flags.StringVar(&s.account, "account", "savings", "`name` of the account; its lock is account/NAME")
	endpoints := ""
	if args[0] != "prepare" {
		flags.StringVar(&endpoints, "endpoints", os.Getenv("CONCH_ENDPOINTS"), "nodes of the cluster, with commas between (race: default a cluster of its own)")
		flags.StringVar(&s.fence, "fence", s.fence, "on: advance the fence and check every write; writes: only check every write; off: neither")
		flags.DurationVar(&s.ttl, "ttl", 2*time.Second, "how long the cell keeps the lock for a writer that it does not hear of")
	}
	var do func() error
	switch args[0] {
	case "prepare":
		cents := flags.Int64("cents", 0, "the first balance")
		do = func() error { return prepare(ctx, s, *cents) }
	case "write":
		w := writer{in: in, out: out}
		flags.StringVar(&w.name, "name", fmt.Sprintf("pid-%d", os.Getpid()), "what this writer is called in its output")
		flags.Int64Var(&w.cents, "cents", 0, "how much to pay in")
		flags.BoolVar(&w.hold, "hold", false, "before the first write, say so and wait for a line on standard input")
		do = func() error { w.settings = s; return w.run(ctx) }
	case "race":
		binary := flags.String("conch", "", "the conch `program` to start a cluster with (default: build it)")
		own := flags.Bool("postgres", false, "start a PostgreSQL server for this race, in place of --dsn")
		do = func() error {
			if !*own {
				return race(ctx, s, *binary, out)
			}
			if s.dsn != "" {
				return fmt.Errorf("%w: --postgres starts a database and --dsn names one: give one of them", errUsage)
			}
			server, err := postgres.Start()
			if err != nil {
				return err
			}
			s.dsn = server.DSN("conch", "postgres")
			return errors.Join(race(ctx, s, *binary, out), server.Stop())
		}
	default:
		return fmt.Errorf("%w: there is no command %q", errUsage, args[0])
	}
	if err := flags.Parse(args[1:]); errors.Is(err, flag.ErrHelp) {
		return err
	} else if err != nil {
		return fmt.Errorf("%w: %w", errUsage, err)
	}
	switch {
	case flags.NArg() > 0:
		return fmt.Errorf("%w: arguments %q: none are wanted", errUsage, flags.Args())
	case s.fence != fenceOn && s.fence != fenceWrites && s.fence != fenceOff:
		return fmt.Errorf("%w: --fence %q: must be on, writes or off", errUsage, s.fence)
	case s.account == "":
		return fmt.Errorf("%w: --account is empty: name one", errUsage)
	case s.dsn == "" && args[0] != "race":
		return fmt.Errorf("%w: --dsn is not set: name an SQLite file or postgres://…", errUsage)
	case endpoints == "" && args[0] == "write":
		endpoints = "127.0.0.1:7654"
	}
	if endpoints != "" {
		s.endpoints = strings.Split(endpoints, ",")
	}
	return do()
}

// money formats cents as a decimal amount.
func money(cents int64) string { return fmt.Sprintf("%d.%02d", cents/100, cents%100) }

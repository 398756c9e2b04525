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

const usage = `Batchjob adds order files to a ledger, one runner at a time.

  batchjob fill  --dir DIR [--files 40] [--orders 50]   generate order files in the inbox
  batchjob run   --dir DIR [--name r1] [--endpoints …]  process the inbox; start any number of runners
  batchjob book  --dir DIR [--name r1]                  process the inbox as a command run by conch lock
  batchjob check --dir DIR                              verify the ledger against the orders

Run a command with --help for its flags.
`

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := runCommand(ctx, os.Args[1:], os.Stdout)
	switch {
	case err == nil || errors.Is(err, flag.ErrHelp):
	case errors.Is(err, errUsage):
		fmt.Fprintf(os.Stderr, "batchjob: %v\n%s", err, usage)
		os.Exit(64)
	default:
		fmt.Fprintf(os.Stderr, "batchjob: %v\n", err)
		os.Exit(1)
	}
}

var errUsage = errors.New("invalid usage")

// runCommand runs the subcommand that args names.
func runCommand(ctx context.Context, args []string, out io.Writer) error {
	if len(args) == 0 {
		return fmt.Errorf("%w: missing command", errUsage)
	}
	flags := flag.NewFlagSet("batchjob "+args[0], flag.ContinueOnError)
	dir := flags.String("dir", "", "`directory` that contains inbox/, done/ and ledger.csv")
	var do func() error
	switch args[0] {
	case "fill":
		files := flags.Int("files", 40, "number of files")
		orders := flags.Int("orders", 50, "number of orders per file")
		seed := flags.Uint64("seed", 1, "random seed for the orders")
		do = func() error { return fillInbox(store{*dir}, *files, *orders, *seed, out) }
	case "run":
		var r runner
		endpoints := flags.String("endpoints", "", "comma-separated cluster endpoints (default: CONCH_URL or CONCH_ENDPOINTS)")
		flags.StringVar(&r.name, "name", fmt.Sprintf("pid-%d", os.Getpid()), "name of this runner in the output")
		flags.DurationVar(&r.ttl, "ttl", 5*time.Second, "session TTL: how long an unresponsive runner keeps the lock")
		flags.DurationVar(&r.pace, "pace", 0, "minimum processing time per file")
		flags.BoolVar(&r.withoutLock, "without-lock", false, "run without the lock and fencing tokens, which corrupts the ledger")
		do = func() error {
			r.store, r.out = store{*dir}, out
			if *endpoints != "" {
				r.endpoints = strings.Split(*endpoints, ",")
			}
			return r.run(ctx)
		}
	case "book":
		var r runner
		flags.StringVar(&r.name, "name", fmt.Sprintf("pid-%d", os.Getpid()), "name of this runner in the output")
		flags.DurationVar(&r.pace, "pace", 0, "minimum processing time per file")
		do = func() error {
			r.store, r.out = store{*dir}, out
			return r.runUnderConchLock(ctx)
		}
	case "check":
		do = func() error { return checkLedger(store{*dir}, out) }
	default:
		return fmt.Errorf("%w: unknown command %q", errUsage, args[0])
	}
	if err := flags.Parse(args[1:]); errors.Is(err, flag.ErrHelp) {
		return err
	} else if err != nil {
		return fmt.Errorf("%w: %w", errUsage, err)
	}
	if *dir == "" || flags.NArg() > 0 {
		return fmt.Errorf("%w: --dir is required and arguments are not allowed; got --dir %q and arguments %q",
			errUsage, *dir, flags.Args())
	}
	return do()
}

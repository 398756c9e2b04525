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

	"github.com/conch-lock/conch/sdk"
)

const usage = `Campaign is a service that issues unique numbers, with one primary and any number of standbys.

  campaign show                  run the whole demo on a temporary cluster
  campaign serve --name a        run one member; start any number of members
  campaign follow                request numbers from the primary
  campaign handover --to b       transfer the leadership to member b

Run a command with --help for its flags.
`

var errUsage = errors.New("invalid usage")

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := runCommand(ctx, os.Args[1:], os.Stdout)
	switch {
	case err == nil || errors.Is(err, flag.ErrHelp):
	case errors.Is(err, errUsage):
		fmt.Fprintf(os.Stderr, "campaign: %v\n%s", err, usage)
		os.Exit(64)
	default:
		fmt.Fprintf(os.Stderr, "campaign: %v\n", err)
		os.Exit(1)
	}
}

// runCommand runs the subcommand that args names.
func runCommand(ctx context.Context, args []string, out io.Writer) error {
	if len(args) == 0 {
		return fmt.Errorf("%w: missing command", errUsage)
	}
	flags := flag.NewFlagSet("campaign "+args[0], flag.ContinueOnError)
	endpoints := flags.String("endpoints", os.Getenv("CONCH_ENDPOINTS"),
		"comma-separated cluster endpoints (default 127.0.0.1:7654; for show: a temporary cluster)")
	ttl := 2 * time.Second
	if args[0] == "serve" || args[0] == "show" {
		flags.DurationVar(&ttl, "ttl", ttl, "session TTL: how long an unresponsive primary stays the leader")
	}
	var do func(client *sdk.Client) error
	name := "campaign " + args[0]
	switch args[0] {
	case "serve":
		m := member{out: out}
		flags.StringVar(&m.name, "name", "", "`name` of this member")
		flags.StringVar(&m.listen, "listen", "127.0.0.1:0", "`address` to serve HTTP on")
		do = func(client *sdk.Client) error {
			m.client = client
			return m.serve(ctx)
		}
	case "follow":
		numbers := flags.Int("numbers", 20, "how many numbers to request")
		pace := flags.Duration("pace", 100*time.Millisecond, "delay between requests")
		do = func(client *sdk.Client) error {
			return requestNumbers(ctx, client, *numbers, *pace, func(n number) { fmt.Fprintf(out, "%d from %s\n", n.n, n.from) })
		}
	case "handover":
		to := flags.String("to", "", "`name` of the new primary")
		do = func(client *sdk.Client) error { return requestHandover(ctx, client, *to, out) }
	case "show":
		binary := flags.String("conch", "", "conch `binary` for the temporary cluster (default: build it from source)")
		do = func(*sdk.Client) error { return runDemo(ctx, splitEndpoints(*endpoints), *binary, ttl, out) }
	default:
		return fmt.Errorf("%w: unknown command %q", errUsage, args[0])
	}
	if err := flags.Parse(args[1:]); errors.Is(err, flag.ErrHelp) {
		return err
	} else if err != nil {
		return fmt.Errorf("%w: %w", errUsage, err)
	}
	if flags.NArg() > 0 {
		return fmt.Errorf("%w: unexpected arguments %q", errUsage, flags.Args())
	}
	for _, needed := range []string{"name", "to"} {
		if f := flags.Lookup(needed); f != nil && f.Value.String() == "" {
			return fmt.Errorf("%w: --%s is required", errUsage, needed)
		}
	}
	if args[0] == "show" {
		return do(nil)
	}
	cfg, err := sdk.ConfigFromEnv()
	if err != nil {
		return err
	}
	cfg.Name, cfg.SessionTTL = name, ttl
	cfg.ConnectOnFirstUse = true // a member starts even while the cluster is down
	if *endpoints != "" {
		cfg.Endpoints = splitEndpoints(*endpoints)
	}
	client, err := sdk.Dial(ctx, cfg)
	if err != nil {
		return err
	}
	return errors.Join(do(client), client.Close())
}

func splitEndpoints(endpoints string) []string {
	if endpoints == "" {
		return nil
	}
	return strings.Split(endpoints, ",")
}

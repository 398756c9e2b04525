package locking

import (
	"context"
	"math"
	"net"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/runopts"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/sdk"
)

// electOptions holds the arguments and flags of conch elect.
type electOptions struct {
	runopts.Options
	run.Candidacy
	shards int
}

// ElectCommand returns the command conch elect.
func ElectCommand() *cobra.Command {
	r := &electOptions{}
	c := &cobra.Command{
		Use:         "elect NAME [flags] [-- CMD ARG…]",
		Short:       "Run a command while being the leader of an election",
		Annotations: app.Traits{FirstArg: app.ElectionName, RunsProgram: true}.Annotations(),
		Long: `Campaigns in the election NAME, and runs CMD while this process is the leader. If the leadership is
lost, conch stops CMD, campaigns again, and restarts CMD when it is re-elected. With --once, or after
a SIGTERM, conch does not campaign again: it exits with code 70 if the leadership is lost.

A candidate waits for as long as it takes, unless --wait or --try is set. Unlike in conch lock, --timeout
does not limit that wait, so that a standby never gives up by accident. A candidate also waits for a
cluster that is down at its start, unless --wait, --try, --once or --timeout is set.

When CMD exits, conch resigns and returns the exit code of CMD (128+n if signal n killed it).

Signals, the lock delay, --fence and waiting through an outage work as in conch lock. CMD is also
stopped if the leadership is transferred, or taken by a candidate with --preempt. CMD gets these
environment variables:

  CONCH_ELECTION            the election's name
  CONCH_TOKEN               the fencing token; send it before the first read, and with every write
  CONCH_SESSION             the leader's session ID
  CONCH_ENDPOINTS           the cluster's addresses, for conch commands that CMD runs
  CONCH_PREDECESSOR_ENDED   how the previous leadership ended: released, expired, closed, ended,
                            broken or transferred; unset if there was no previous leader
  CONCH_PREDECESSOR_TOKEN   the previous leader's fencing token
  CONCH_PREDECESSOR_REASON  the reason, if an operator ended the previous leadership
  CONCH_PREDECESSOR_BY      the name of the operator who ended it, as reported by their client
  CONCH_PREDECESSOR_BY_IDENTITY
                            that operator's authenticated identity
  CONCH_PREDECESSOR_VALUE   the previous leader's last value; unset if empty or if it has a NUL byte

CMD can run conch elections proclaim, resign or transfer; these commands fail once CMD has lost the
leadership, so they never affect a later leader.

Candidates are elected in arrival order. Each --priority point moves a candidate ahead as if it had
waited one minute longer (see --aging).

--health-cmd is a shell command that must exit with 0 for this process to campaign. A leader stops CMD
and resigns after --health-failures consecutive failures. The check also runs before CMD starts,
and gets CONCH_ELECTION, and CONCH_TOKEN while this process leads.

--listen-health also serves /healthz, which is 200 on every candidate. With that flag, the next leader
waits for the lock delay even after a resignation. Set --lock-delay above the time that the load
balancer needs to mark a backend as down.

` + shardsHelp + `

Without CMD, conch prints a line for each state change, until it is interrupted or its parent process
exits:

  NAME unhealthy REASON
  NAME candidate
  NAME leader TOKEN
  NAME lost TOKEN REASON
  NAME resigned TOKEN

The next leader then waits for the lock delay after a loss, so that the reader of these lines has time to
stop its work.`,
		Example: `  conch elect primary --value 10.0.0.7:5432 -- ./serve --primary
  conch elect nightly --once --try --at-least 1m -E 0 --quiet -- ./report.sh   # skip if there is a leader
  conch elect primary --priority 10 --preempt -- ./serve # replace a leader with a lower priority
  conch elect web --listen-health :8008 --health-cmd ./check.sh -- ./serve   # behind a load balancer
  conch elect orders --shards 16 -- ./consume            # spread 16 leaders over all workers
  conch elect primary --value "$(hostname)"              # campaign without a command, and print state changes`,
		Args: runopts.CheckNameAndCommand,
		RunE: app.RunWithApp(func(ctx context.Context, a *app.App, args []string) error {
			r.Name, r.Cmd = args[0], args[1:]
			r.Description = "leadership of " + r.Name
			r.ResolveTryAndWait(a.Cmd)
			r.WaitsForCluster = !r.HasWait && !r.Try && !r.Once && !app.IsFlagSet(a.Cmd, "timeout")
			if err := r.check(); err != nil {
				return err
			}
			if err := checkHealthFlags(a.Cmd, r.Health); err != nil {
				return err
			}
			if err := r.CheckFenceNesting(a); err != nil {
				return err
			}
			if a.Cmd.Flags().Changed("shards") {
				if err := r.checkShards(a.Cmd); err != nil {
					return err
				}
				return run.ElectShards(ctx, runopts.NewProgram(a), r.Request, r.Candidacy, r.shards)
			}
			return run.Elect(ctx, runopts.NewProgram(a), r.Request, r.Candidacy)
		}),
	}
	f := c.Flags()
	f.StringVar(&r.Value, "value", "", "`VALUE` that observers see, such as an address (at most 64 KiB)")
	f.DurationVar(&r.TTL, "ttl", sdk.DefaultTTL, "session TTL: how long the leadership lasts without contact to the cluster")
	f.IntVar(&r.shards, "shards", 0, "spread `N` elections evenly over the workers, and run CMD for each one that this worker leads")
	f.BoolVar(&r.Once, "once", false, "exit after losing the leadership, instead of campaigning again")
	f.DurationVar(&r.Wait, "wait", 0, "give up if not elected within this time (default: wait forever)")
	f.BoolVar(&r.Try, "try", false, "give up if not elected immediately")
	f.IntVar(&r.Priority, "priority", 0, "candidates with a higher priority win (-1000 to 1000)")
	f.BoolVar(&r.Preempt, "preempt", false, "replace a current leader that has a lower priority")
	f.DurationVar(&r.Tenure, "tenure", 0, "time after its election during which this leader cannot be replaced by --preempt (at most 720h)")
	f.DurationVar(&r.Aging, "aging", 0,
		"time in the queue that counts as much as one --priority point (default: the election's current setting, or 1m)")
	f.DurationVar(&r.AtLeast, "at-least", 0, atLeastUsage)
	f.StringVar(&r.Health.Listen, "listen-health", "", "serve /leader on `ADDR` (HOST:PORT): 200 while this process leads, otherwise 503")
	f.StringVar(&r.Health.Cmd, "health-cmd", "", "campaign and lead only while this shell `COMMAND` succeeds")
	f.DurationVar(&r.Health.Interval, "health-interval", sdk.DefaultHealthInterval, "time between two runs of --health-cmd")
	f.DurationVar(&r.Health.Timeout, "health-timeout", sdk.DefaultHealthTimeout,
		"time after which --health-cmd is killed and counts as failed")
	f.IntVar(&r.Health.Failures, "health-failures", sdk.DefaultHealthFailures, "resign after `N` consecutive failures of --health-cmd")
	r.AddFlags(c, "leadership")
	f.IntVarP(&r.ConflictExitCode, "conflict-exit-code", "E", app.ExitNotAcquired, "exit with code `N` if this candidate was not elected")
	app.SetEnvVarName(f, "value", "CONCH_ELECT_VALUE")
	app.SetEnvVarName(f, "shards", "CONCH_ELECT_SHARDS") // CMD gets CONCH_SHARDS, and may run conch elect itself.
	app.DeclareAllVariables(f)
	return c
}

// check validates the arguments and flags without contacting the cluster.
func (r *electOptions) check() error {
	if err := app.CheckName("NAME", r.Name); err != nil {
		return err
	}
	switch {
	case len(r.Value) > sdk.MaxValue:
		return app.UsageErrorf("--value must be at most %d bytes, got %d", sdk.MaxValue, len(r.Value))
	case r.Priority < sdk.MinPriority || r.Priority > sdk.MaxPriority:
		return app.UsageErrorf("--priority must be between %d and %d, got %d", sdk.MinPriority, sdk.MaxPriority, r.Priority)
	case r.Tenure < 0 || r.Tenure > sdk.MaxTenure:
		return app.DurationOutOfRange("--tenure", r.Tenure, 0, sdk.MaxTenure)
	case r.Aging != 0 && (r.Aging < sdk.MinAging || r.Aging > sdk.MaxAging):
		return app.DurationOutOfRange("--aging", r.Aging, sdk.MinAging, sdk.MaxAging)
	}
	return r.Options.Check()
}

// checkHealthFlags validates --listen-health and the flags of the health check.
func checkHealthFlags(cmd *cobra.Command, h run.Health) error {
	if _, port, err := net.SplitHostPort(h.Listen); app.IsOnCommandLine(cmd, "listen-health") || h.Listen != "" {
		if n, _ := strconv.Atoi(port); err != nil || n < 1 || n > math.MaxUint16 {
			return app.UsageErrorf("--listen-health must be HOST:PORT or :PORT, with a port from 1 to 65535, got %s", app.Quote(h.Listen))
		}
	}
	for _, flag := range []string{"health-interval", "health-timeout", "health-failures"} {
		if h.Cmd == "" && app.IsOnCommandLine(cmd, flag) {
			return app.UsageErrorf("--%s requires --health-cmd", flag)
		}
	}
	switch {
	case app.IsOnCommandLine(cmd, "health-cmd") && strings.TrimSpace(h.Cmd) == "":
		return app.UsageErrorf("--health-cmd must not be empty")
	case h.Interval <= 0:
		return app.UsageErrorf("--health-interval must be positive, got %v", h.Interval)
	case h.Timeout <= 0:
		return app.UsageErrorf("--health-timeout must be positive, got %v", h.Timeout)
	case h.Failures < 1:
		return app.UsageErrorf("--health-failures must be at least 1, got %d", h.Failures)
	}
	return nil
}

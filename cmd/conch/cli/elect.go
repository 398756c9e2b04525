package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/sdk"
)

// electRequest is what conch elect was asked for.
type electRequest struct {
	request
	run.Candidacy
}

func electCommand() *cobra.Command {
	r := &electRequest{}
	c := &cobra.Command{
		Use:   "elect NAME [flags] [-- CMD ARG…]",
		Short: "Run a command while leading an election",
		Long: `Elect stands as a candidate in the election NAME, and runs CMD while it leads. When the
leadership is lost it stops CMD, stands again, and starts CMD again when it leads again;
with --once, or when a SIGTERM came before CMD had ended, it exits with status 70
instead. When CMD ends by itself it resigns and exits with the status of CMD, 128+n when
signal n killed it.

CMD runs and ends as under conch lock, also after a transfer or a pre-emption. In a cell
below level 3, which conch status shows, the next leader begins at once after a loss:
SIGKILL comes together with SIGTERM there. In the environment of CMD are

  CONCH_ELECTION            NAME
  CONCH_TOKEN               the fencing token: have what CMD writes to refuse smaller ones
  CONCH_SESSION             the session that leads
  CONCH_ENDPOINTS           the cluster's, for conch commands that CMD runs
  CONCH_PREDECESSOR_ENDED   how the leader before ended: released, expired, closed, ended,
                            broken or transferred; absent when there was none
  CONCH_PREDECESSOR_TOKEN   its token
  CONCH_PREDECESSOR_REASON  why an operator ended it, and
  CONCH_PREDECESSOR_BY      which one, as that client stated it; absent otherwise
  CONCH_PREDECESSOR_VALUE   what it proclaimed last; absent when empty or with a zero byte in it

and in it conch elections proclaim, resign and transfer act for this leadership alone.

A candidate waits as conch lock does, also through an outage of the cluster.
Candidates lead in the order in which they stood. A priority of n counts like waiting for n times
--aging longer.

With --at-least the next grant comes at least that long after this one, also when CMD ends
sooner: a short job does not run again on each machine whose clock is late. With --at-most the
cell ends the grant after that time, and CMD is stopped as after any other loss. Both need a
cell of level 3, which conch status shows.

Without CMD it prints a line whenever its own standing changes, until it is interrupted or
the process that started it has ended:
NAME candidate, NAME leader TOKEN, NAME lost TOKEN REASON, NAME resigned TOKEN.`,
		Example: `  conch elect primary --value 10.0.0.7:5432 -- ./serve --primary
  conch elect nightly --once --try --at-least 1m -E 0 --quiet -- ./report.sh   # nothing while another one leads
  conch elect primary --priority 10 --preempt -- ./serve # take over from those of lower priority
  conch elect primary --value "$(hostname)"              # only stand, and say how it goes`,
		Args: nameAndCommand,
		RunE: action(func(ctx context.Context, a *App, args []string) error {
			r.Name, r.Cmd = args[0], args[1:]
			r.What = "leadership of " + r.Name
			r.tryOrWait(a.cmd)
			if err := r.check(); err != nil {
				return err
			}
			return run.Elect(ctx, a.program(), r.Request, r.Candidacy)
		}),
	}
	f := c.Flags()
	f.StringVar(&r.Value, "value", "", "show `V` to observers, such as an address, at most 64 KiB")
	f.DurationVar(&r.TTL, "ttl", sdk.DefaultTTL, "how long a leader stays without contact to the cell")
	f.BoolVar(&r.Once, "once", false, "do not stand again after a loss")
	f.DurationVar(&r.Wait, "wait", 0, "stop waiting after this time (default: wait for ever)")
	f.BoolVar(&r.Try, "try", false, "do not wait: lead now or not at all")
	f.IntVar(&r.Priority, "priority", 0, "lead before those of less: `N` from -1000 to 1000")
	f.BoolVar(&r.Preempt, "preempt", false, "end the tenure of a leader of lower priority")
	f.DurationVar(&r.Tenure, "tenure", 0, "time for which it cannot be pre-empted once it leads, at most 720h")
	f.DurationVar(&r.Aging, "aging", 0, "time in which a waiting candidate gains one priority (default: what is in use, or 1m)")
	f.DurationVar(&r.AtLeast, "at-least", 0, atLeastUsage)
	r.flags(c, "leadership")
	f.IntVarP(&r.Conflict, "conflict-exit-code", "E", exitNotAcquired, "exit status `N` when it did not come to lead")
	setEnv(f, "value", "CONCH_ELECT_VALUE")
	return c
}

// check refuses what can be seen to be wrong without a cluster.
func (r *electRequest) check() error {
	if err := checkName("NAME", r.Name); err != nil {
		return err
	}
	switch {
	case len(r.Value) > sdk.MaxValue:
		return usage("--value: it has %d bytes: at most %d are allowed", len(r.Value), sdk.MaxValue)
	case r.Priority < sdk.MinPriority || r.Priority > sdk.MaxPriority:
		return usage("--priority %d: %d to %d are allowed", r.Priority, sdk.MinPriority, sdk.MaxPriority)
	case r.Tenure < 0 || r.Tenure > sdk.MaxTenure:
		return usage("--tenure %v: 0 to %v are allowed", r.Tenure, sdk.MaxTenure)
	case r.Aging != 0 && (r.Aging < sdk.MinAging || r.Aging > sdk.MaxAging):
		return usage("--aging %v: %v to %v are allowed", r.Aging, sdk.MinAging, sdk.MaxAging)
	}
	return r.request.check()
}

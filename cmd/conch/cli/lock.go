package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/bounds"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/sdk"
)

// lockRequest is what conch lock was asked for.
type lockRequest struct {
	request
	run.Claim
	and, or []string
}

func lockCommand() *cobra.Command {
	r := &lockRequest{}
	c := &cobra.Command{
		Use:   "lock NAME [flags] [-- CMD ARG…]",
		Short: "Run a command while holding a lock",
		Long: `Lock waits for the lock NAME, runs CMD while it holds it, and releases it. During a long wait
it says what it waits for, at growing intervals. An outage of the cluster does not end the
wait: if the place in line is lost, lock joins the line again. Only the first connection must
succeed within --timeout.

CMD has CONCH_LOCK, CONCH_TOKEN, CONCH_SESSION and CONCH_ENDPOINTS in its environment,
and CONCH_PREDECESSOR_ENDED (released, expired, closed, ended, broken) and
CONCH_PREDECESSOR_TOKEN when there was a holder before, with CONCH_PREDECESSOR_REASON and
CONCH_PREDECESSOR_BY when an operator ended it, and CONCH_PREDECESSOR_VALUE when it left a
value. Send CONCH_TOKEN with each write to the resource that the lock protects, and have the
resource refuse tokens that are smaller than the largest it has seen. That stops a holder
that was paused and resumes too late.

The exit status is that of CMD, 128+n when signal n killed it, and 70 when the lock was
lost.

With --or it takes one of several locks, the first that is free; CONCH_LOCK says which. A
conch lock that an outer one waits for is refused (status 75) if its own wait could never
end, and names the locks of the deadlock. Both need a cell of level 4.

` + endOfCommand + `

Without CMD it prints NAME and TOKEN and holds the lock until it is interrupted, or until
the process that started it has ended; not so where SIGHUP is ignored, as under nohup, or
where process 1 started it.

With --at-least the next grant comes at least that long after this one, also when CMD ends
sooner: a short job does not run again on each machine whose clock is late. With --at-most the
cell ends the grant after that time, and CMD is stopped as after any other loss. Both need a
cell of level 3, which conch status shows.

In a crontab use --quiet: cron mails all output, and a lock that is held elsewhere is no
failure. With -E 0 the status is 0 then, too, so that "|| echo" reports only failures: of the
command, of the lock (70: lost), or of the cluster (69: not reached).`,
		Example: `  conch lock backup -- ./backup.sh /srv
  conch lock backup --try --at-least 1m -E 0 --quiet -- ./backup.sh || echo "backup: status $?"   # in a crontab
  conch lock report --wait 30s --ttl 5s -- make report
  conch lock index --shared -- ./query             # together with other readers
  conch lock db --and cache -- ./migrate           # both or none
  conch lock gpu0 --or gpu1 -- ./train             # whichever is free first
  conch lock render --permits 1 --capacity 4 -- ./render frame.dat`,
		Args: nameAndCommand,
		RunE: action(func(ctx context.Context, a *App, args []string) error {
			r.Names, r.Any, r.Cmd = slices.Concat(args[:1], r.and, r.or), len(r.or) > 0, args[1:]
			r.What = "lock " + strings.Join(r.Names, " "+r.joiner()+" ")
			r.tryOrWait(a.cmd)
			if err := r.check(a.cmd); err != nil {
				return err
			}
			return run.Lock(ctx, a.program(), r.Request, r.Claim)
		}),
	}
	f := c.Flags()
	f.DurationVar(&r.TTL, "ttl", sdk.DefaultTTL, "how long a holder keeps the lock without contact to the cell")
	f.DurationVar(&r.Wait, "wait", 0, "stop waiting after this time (default: wait for ever)")
	f.BoolVar(&r.Try, "try", false, "do not wait")
	f.BoolVar(&r.Shared, "shared", false, "hold it together with other shared holders")
	f.IntVar(&r.Permits, "permits", 0, "hold `N` of the permits of a semaphore; needs --capacity")
	f.IntVar(&r.Capacity, "capacity", 0, "how many permits the semaphore has: `C`")
	f.StringArrayVar(&r.and, "and", nil, "another lock `NAME` to hold as well, all or none; can be repeated")
	f.StringArrayVar(&r.or, "or", nil, "another lock `NAME` to take instead, whichever is free first; can be repeated")
	f.DurationVar(&r.AtLeast, "at-least", 0, atLeastUsage)
	r.flags(c, "lock")
	f.IntVarP(&r.Conflict, "conflict-exit-code", "E", exitNotAcquired, "exit status `N` when the lock was not acquired")
	f.SetInterspersed(true)
	return c
}

// joiner is the flag that has given the names after the first.
func (r *lockRequest) joiner() string {
	if len(r.or) > 0 {
		return "or"
	}
	return "and"
}

// check refuses what can be seen to be wrong without a cluster.
func (r *lockRequest) check(cmd *cobra.Command) error {
	if len(r.and) > 0 && len(r.or) > 0 {
		return usage("--and and --or: only one of them is allowed")
	}
	flag := "--" + r.joiner()
	if len(r.Names) > bounds.Locks {
		return usage("%s: %d locks in all: at most %d are allowed", flag, len(r.Names), bounds.Locks)
	}
	seen := make(map[string]bool)
	for i, n := range r.Names {
		what := "NAME"
		if i > 0 {
			what = flag
		}
		if err := checkName(what, n); err != nil {
			return err
		}
		if seen[n] {
			return usage("%s %s: that lock is named twice", flag, quote(n))
		}
		seen[n] = true
	}
	permits := cmd.Flags().Changed("permits") || cmd.Flags().Changed("capacity")
	switch {
	case r.AtLeast > 0 && (permits || r.Shared):
		return usage("--at-least %v: it is for exclusive locks, without --shared and --permits", r.AtLeast)
	case permits && r.Shared:
		return usage("--shared and --permits %d: only one of them is allowed", r.Permits)
	case permits && (r.Permits < 1 || r.Capacity < r.Permits || r.Capacity > 1<<31-1):
		return usage("--permits %d --capacity %d: at least 1 permit, at most the capacity, is allowed; both are needed", r.Permits, r.Capacity)
	}
	return r.request.check()
}

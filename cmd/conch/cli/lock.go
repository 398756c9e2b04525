package cli

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/bounds"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

// lockRequest is what conch lock was asked for.
type lockRequest struct {
	request
	names    []string
	shared   bool
	permits  int
	capacity int
	and, or  []string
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
			r.names, r.cmd = slices.Concat(args[:1], r.and, r.or), args[1:]
			r.what = "lock " + strings.Join(r.names, " "+r.joiner()+" ")
			r.tryOrWait(a.cmd)
			if err := r.check(a.cmd); err != nil {
				return err
			}
			return r.inLine(a, func(p *place) error { return (&lockClaim{p, r}).run(ctx) })
		}),
	}
	f := c.Flags()
	f.DurationVar(&r.ttl, "ttl", sdk.DefaultTTL, "how long a holder keeps the lock without contact to the cell")
	f.DurationVar(&r.wait, "wait", 0, "stop waiting after this time (default: wait for ever)")
	f.BoolVar(&r.try, "try", false, "do not wait")
	f.BoolVar(&r.shared, "shared", false, "hold it together with other shared holders")
	f.IntVar(&r.permits, "permits", 0, "hold `N` of the permits of a semaphore; needs --capacity")
	f.IntVar(&r.capacity, "capacity", 0, "how many permits the semaphore has: `C`")
	f.StringArrayVar(&r.and, "and", nil, "another lock `NAME` to hold as well, all or none; can be repeated")
	f.StringArrayVar(&r.or, "or", nil, "another lock `NAME` to take instead, whichever is free first; can be repeated")
	f.DurationVar(&r.atLeast, "at-least", 0, atLeastUsage)
	r.flags(c, "lock")
	f.IntVarP(&r.conflict, "conflict-exit-code", "E", exitNotAcquired, "exit status `N` when the lock was not acquired")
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
	if len(r.names) > bounds.Locks {
		return usage("%s: %d locks in all: at most %d are allowed", flag, len(r.names), bounds.Locks)
	}
	seen := make(map[string]bool)
	for i, n := range r.names {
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
	case r.atLeast > 0 && (permits || r.shared):
		return usage("--at-least %v: it is for exclusive locks, without --shared and --permits", r.atLeast)
	case permits && r.shared:
		return usage("--shared and --permits %d: only one of them is allowed", r.permits)
	case permits && (r.permits < 1 || r.capacity < r.permits || r.capacity > 1<<31-1):
		return usage("--permits %d --capacity %d: at least 1 permit, at most the capacity, is allowed; both are needed", r.permits, r.capacity)
	}
	return r.request.check()
}

// options are those of a claim that waits for this time at most.
func (r *lockRequest) options(wait time.Duration) []sdk.LockOption {
	opts := []sdk.LockOption{sdk.WithLockLabels(r.allLabels), sdk.AtLeast(r.atLeast), sdk.AtMost(r.atMost)}
	if len(r.or) > 0 {
		opts = append(opts, sdk.Or(r.or...))
	} else if len(r.names) > 1 {
		opts = append(opts, sdk.And(r.names[1:]...))
	}
	if r.shared {
		opts = append(opts, sdk.Shared())
	}
	if r.permits > 0 {
		opts = append(opts, sdk.Permits(r.permits, r.capacity))
	}
	if delay := r.delay(); delay > 0 {
		opts = append(opts, sdk.WithLockDelay(delay))
	}
	if r.bounded {
		opts = append(opts, sdk.WithWait(wait))
	}
	return opts
}

// lockClaim is a run of conch lock, or the lock of a run of conch once.
type lockClaim struct {
	*place
	lock *lockRequest
}

// run acquires, runs the command or holds, and releases.
func (l *lockClaim) run(ctx context.Context) error {
	h, err := l.acquire(ctx)
	if err != nil {
		return err
	}
	defer l.unlock(h)
	if len(l.lock.or) > 0 {
		l.lock.names, l.r.what = []string{h.Name()}, "lock "+h.Name()
	}
	under := shift{place: l.place, h: h, delay: l.r.delay()}
	if l.r.path != "" {
		return under.run("CONCH_LOCK=" + l.lock.names[0])
	}
	_, s := l.now()
	if err := l.a.results().Held(l.lock.names, h.Token(), s.ID()); err != nil {
		return err
	}
	l.a.sayHeld(l.r.what+" is held", l.lock.names[0])
	return under.hold()
}

// acquire waits for the lock, or for a signal that ends the wait.
func (l *lockClaim) acquire(ctx context.Context) (held, error) {
	name := l.lock.names[0]
	h, err := waitFor(ctx, l.place,
		func(ctx context.Context, s session, wait time.Duration) (held, error) {
			if l.r.try {
				return s.TryClaim(ctx, name, l.lock.options(wait)...)
			}
			return l.claimUnder(ctx, s, wait)
		}, l.obstacle, l.unlock)
	if err != nil {
		return nil, l.refused(ctx, err, l.holder)
	}
	return h, nil
}

// claimUnder waits for the lock, unless that could never end because outer commands wait for this one.
func (l *lockClaim) claimUnder(ctx context.Context, s session, wait time.Duration) (held, error) {
	claim := func(outer ...sdk.Token) (held, error) {
		return s.Claim(ctx, l.lock.names[0], append(l.lock.options(wait), sdk.Under(outer...))...)
	}
	h, err := claim(l.a.outerGrants()...)
	if errors.Is(err, sdk.ErrDeadlock) {
		if time.Sleep(secondLook); l.a.outerGrants() == nil {
			return claim()
		}
	}
	return h, err
}

// holder adds to a refusal who holds the lock, when it does not say, and which
// one of several locks that is. nil: that is not known.
func (l *lockClaim) holder(ctx context.Context, c cell, refusal sdk.Error) *sdk.Error {
	if refusal.Holder != 0 && len(l.lock.names) == 1 {
		return nil
	}
	for _, name := range l.lock.names {
		info, err := c.ShowLock(ctx, name)
		if err != nil {
			continue
		}
		if refusal.Holder == 0 && info.DelayedUntil != nil {
			return l.delayed(refusal, info.DelayedUntil)
		}
		for _, h := range info.Holders {
			if refusal.Holder == 0 || refusal.Holder == h.Session {
				refusal.Name, refusal.Holder, refusal.Token, refusal.Since, refusal.HolderLabels = name, h.Session, h.Token, h.Since, h.Labels
				return &refusal
			}
		}
	}
	return nil
}

// unlock releases the lock.
func (l *lockClaim) unlock(h held) { l.giveBack(h, h.Unlock) }

// obstacle finds who holds the lock, or the one of several that is held.
func (l *lockClaim) obstacle(ctx context.Context, c cell, s session) (o obstacle, err error) {
	for _, name := range l.lock.names {
		info, err := c.ShowLock(ctx, name)
		if errors.Is(err, sdk.ErrLockNotFound) {
			continue
		}
		if err != nil {
			return o, err
		}
		switch words := l.a.printer(l.a.Err); {
		case len(info.Holders) > 0:
			h := info.Holders[0]
			if i := l.outerHolder(info); i >= 0 && len(l.lock.or) == 0 {
				h, o.outer = info.Holders[i], "lock"
			}
			o.why = words.HeldBy(name, h)
		case info.DelayedUntil != nil:
			o.why = report.Text(name) + " stays closed after its last holder, and is granted again " + words.Until(info.DelayedUntil)
		default:
			continue // another one is in the way
		}
		for _, w := range info.Waiters {
			if w.Session == s.ID() {
				o.place = w.Position
			}
		}
		if o.place == 0 && info.WaiterCount <= len(info.Waiters) {
			o = obstacle{} // not in line
		}
		return o, nil
	}
	return o, nil
}

// outerHolder finds the holder that this command runs under and waits for, -1 if
// there is none. A permit more may come free without it.
func (l *lockClaim) outerHolder(info sdk.LockInfo) int {
	found, permits, outer := -1, 0, l.a.outerSessions()
	for i, h := range info.Holders {
		if slices.Contains(outer, h.Session.String()) {
			found, permits = i, permits+h.Permits
		}
	}
	if l.lock.permits > 0 && l.lock.permits <= info.Capacity-permits {
		return -1
	}
	return found
}

package run

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

// Claim names the locks that Lock takes, and how it holds them.
type Claim struct {
	Names             []string
	Any               bool // the first of them that is free, not all
	Shared            bool
	Permits, Capacity int // of a semaphore; 0: it is none
}

// Lock waits for a lock, runs the command or holds the lock without one, and releases it.
func Lock(ctx context.Context, a *Program, r Request, c Claim) error {
	return r.inLine(a, func(p *place) error { return (&lockClaim{p, &c}).run(ctx) })
}

// lockClaim is a run of conch lock, or the lock of a run of conch once.
type lockClaim struct {
	*place
	lock *Claim
}

// run acquires, runs the command or holds, and releases.
func (l *lockClaim) run(ctx context.Context) error {
	h, err := l.acquire(ctx)
	if err != nil {
		return err
	}
	defer l.unlock(h)
	if l.lock.Any {
		l.lock.Names, l.r.What = []string{h.Name()}, "lock "+h.Name()
	}
	under := shift{place: l.place, h: h, delay: l.r.delay()}
	if l.r.path != "" {
		return under.run("CONCH_LOCK=" + l.lock.Names[0])
	}
	_, s := l.now()
	if err := l.a.Results.Held(l.lock.Names, h.Token(), s.ID()); err != nil {
		return err
	}
	l.a.SayHeld(l.r.What+" is held", l.lock.Names[0])
	return under.hold()
}

// acquire waits for the lock, or for a signal that ends the wait.
func (l *lockClaim) acquire(ctx context.Context) (*sdk.Lock, error) {
	name := l.lock.Names[0]
	h, err := waitFor(ctx, l.place,
		func(ctx context.Context, s *sdk.Session, wait time.Duration) (*sdk.Lock, error) {
			if l.r.Try {
				return s.TryLock(ctx, name, l.options(wait)...)
			}
			return l.claimUnder(ctx, s, wait)
		}, l.obstacle, l.unlock)
	if err != nil {
		return nil, l.refused(ctx, err, l.holder)
	}
	return h, nil
}

// claimUnder waits for the lock, unless that could never end because outer commands wait for this one.
func (l *lockClaim) claimUnder(ctx context.Context, s *sdk.Session, wait time.Duration) (*sdk.Lock, error) {
	claim := func(outer ...sdk.Token) (*sdk.Lock, error) {
		return s.Lock(ctx, l.lock.Names[0], append(l.options(wait), sdk.Under(outer...))...)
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
func (l *lockClaim) holder(ctx context.Context, c *sdk.Client, refusal sdk.Error) *sdk.Error {
	if refusal.Holder != 0 && len(l.lock.Names) == 1 {
		return nil
	}
	for _, name := range l.lock.Names {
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
func (l *lockClaim) unlock(h *sdk.Lock) { l.giveBack(h, h.Unlock) }

// obstacle finds who holds the lock, or the one of several that is held.
func (l *lockClaim) obstacle(ctx context.Context, c *sdk.Client, s *sdk.Session) (o obstacle, err error) {
	for _, name := range l.lock.Names {
		info, err := c.ShowLock(ctx, name)
		if errors.Is(err, sdk.ErrLockNotFound) {
			continue
		}
		if err != nil {
			return o, err
		}
		switch words := l.a.Messages; {
		case len(info.Holders) > 0:
			h := info.Holders[0]
			if i := l.outerHolder(info); i >= 0 && !l.lock.Any {
				h, o.outer = info.Holders[i], "lock"
			}
			o.why = words.HeldBy(name, h)
		case info.DelayedUntil != nil:
			o.why = report.Text(name) + " is in its lock delay, and becomes available " + words.Until(info.DelayedUntil)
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
	if l.lock.Permits > 0 && l.lock.Permits <= info.Capacity-permits {
		return -1
	}
	return found
}

// options are those of a claim that waits for this time at most.
func (l *lockClaim) options(wait time.Duration) []sdk.LockOption {
	r, lock := l.r, l.lock
	opts := []sdk.LockOption{sdk.WithLockLabels(r.Labels), sdk.AtLeast(r.AtLeast), sdk.AtMost(r.AtMost)}
	if lock.Any {
		opts = append(opts, sdk.Or(lock.Names[1:]...))
	} else if len(lock.Names) > 1 {
		opts = append(opts, sdk.And(lock.Names[1:]...))
	}
	if lock.Shared {
		opts = append(opts, sdk.Shared())
	}
	if lock.Permits > 0 {
		opts = append(opts, sdk.Permits(lock.Permits, lock.Capacity))
	}
	if delay := r.delay(); delay > 0 {
		opts = append(opts, sdk.WithLockDelay(delay))
	}
	if r.Bounded {
		opts = append(opts, sdk.WithWait(wait))
	}
	return opts
}

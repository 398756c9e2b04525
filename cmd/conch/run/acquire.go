package run

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/conch-lock/conch/internal/shellcmd"
	"github.com/conch-lock/conch/sdk"
)

// maxWaitingTTL limits the session TTL while Acquire waits. A killed waiter then leaves the queue within 10 s, even if the
// cluster elects a new leader meanwhile.
const maxWaitingTTL = 7 * time.Second

// Acquire waits for a lock, detaches it with the TTL of the request, and prints its handle.
func Acquire(ctx context.Context, a *Program, r Request, c Claim) error {
	handleTTL := r.TTL
	r.LockDelay.Explicit = true // A handle has no default delay, because nothing tells its holder to stop.
	r.TTL = min(handleTTL, maxWaitingTTL)
	return r.withWaiter(a, func(p *waiter) error { return (&lockRun{p, &c}).acquireHandle(ctx, handleTTL) })
}

// acquireHandle implements Acquire. The lock stays held only if its handle was printed, because nothing else could release it.
func (l *lockRun) acquireHandle(ctx context.Context, ttl time.Duration) error {
	lock, err := l.acquire(ctx)
	if err != nil {
		return err
	}
	if err := l.pendingInterrupt(); err != nil {
		l.discard(lock)
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, l.program.Timeout)
	defer cancel()
	h, err := lock.Detach(ctx, ttl)
	if err != nil {
		released := lock.Err() == nil && l.tryRelease(lock, lock.Discard) == nil
		return l.explainDetachError(err, lock, ttl, released)
	}
	err = l.pendingInterrupt()
	if err == nil {
		err = l.program.Results.Acquired(h, lock.Names(), ttl)
	}
	if err != nil {
		l.releaseHandle(h)
	}
	return err
}

// explainDetachError attaches the exit code and the consequences to an error of [sdk.Lock.Detach]. released says whether the
// cluster has confirmed the release of the lock since.
func (l *lockRun) explainDetachError(err error, lock *sdk.Lock, ttl time.Duration, released bool) error {
	switch {
	case errors.Is(err, sdk.ErrNotHolder), errors.Is(err, sdk.ErrBroken), errors.Is(err, sdk.ErrHoldExpired),
		errors.Is(err, sdk.ErrSessionEnded):
		return exitWith(ExitLost, l.request.newLossError(err, " before it had a handle: %s"))
	case !errors.Is(err, sdk.ErrSessionExpired) && !errors.Is(err, context.DeadlineExceeded):
		return err
	case released:
		return exitWith(ExitNoCluster, fmt.Errorf("%s: the cluster did not create the handle in time, so the lock was released again",
			l.request.Description))
	}
	l.reportedSession = lock.Session()
	return exitWith(ExitNoCluster,
		fmt.Errorf("%s: lost contact with the cluster, and the lock may stay held for %v (see conch locks break --force): %s",
			l.request.Description, max(ttl+l.request.effectiveLockDelay(), l.request.AtLeast), describeTimeout(err)))
}

// pendingInterrupt returns an error if a terminating signal has arrived since the wait ended.
func (p *waiter) pendingInterrupt() error {
	for len(p.signals) > 0 {
		if sig := <-p.signals; handleSignal(sig) {
			return p.interruptError(sig)
		}
	}
	return nil
}

// releaseHandle releases a detached lock whose handle did not reach the caller.
func (l *lockRun) releaseHandle(h sdk.Handle) {
	if l.request.AtLeast > 0 {
		l.program.PrintAlways("%s may stay blocked for up to %v because of --at-least: to end that, run conch locks break with --token %d",
			l.request.Description, l.request.AtLeast, h.Token())
	}
	ctx, done := l.cleanupContext(l.program.Timeout)
	defer done()
	c, _ := l.clientAndSession()
	if _, err := c.ReleaseHandle(ctx, h); err != nil {
		l.program.PrintAlways("%s: the cluster did not confirm the release: run %s",
			l.request.Description, shellcmd.Format("conch locks release %s", h.String()))
	}
}

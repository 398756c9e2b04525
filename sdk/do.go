package sdk

import (
	"context"
	"errors"
	"time"
)

// unlockTimeout is how long Do and Lead wait for the cell to acknowledge a release.
const unlockTimeout = 5 * time.Second

// sharedSession is the session that all calls of Do and Lead have in common.
type sharedSession struct {
	table *sessionTable

	// Guarded by core.mu.
	session *Session     // nil until the session is open
	opening *openAttempt // nil unless a caller is opening the session
}

// openAttempt is one caller's attempt to open the shared session. Concurrent callers wait for its result.
type openAttempt struct {
	done chan struct{} // closed when the attempt has finished
	err  error         // the error for all waiting callers; valid once done is closed
}

// Do acquires a lock, runs fn, and releases the lock. The context passed to fn is canceled when ctx is done or the
// lock is lost, and context.Cause returns the reason. fn must then stop writing immediately.
//
// Do returns the error from acquiring the lock, or the error from fn. If the lock was lost while fn ran, the error
// also wraps the reason for the loss, even if fn returned nil. In that case fn may have overlapped with another
// holder, unless the resource checked the fencing token.
//
// All calls of Do and Lead share one session, whose TTL is Config.SessionTTL. The client opens it on first use, and
// opens a new one if it is lost.
func (c *Client) Do(ctx context.Context, name string, fn func(ctx context.Context, token Token) error, opts ...LockOption) error {
	const op = "lock"
	var o lockOptions
	req, lock, err := c.sessions.prepareAcquire(ctx, op, name, &o, opts)
	if err != nil {
		return err
	}
	var s *Session
	if lock != nil {
		s = lock.session
	} else {
		s, err = c.shared.get(ctx, withFirstLock(op, name, opts))
		if err != nil {
			return err
		}
	}
	s.beginFunction(lock)
	defer s.endFunction()
	if lock == nil {
		lock, err = s.claimLock(ctx, op, req, &o)
		if err != nil {
			return err
		}
	}
	// The release is deferred, so that it also runs if fn panics.
	defer func() { lock.releaseAfterFunction(ctx, lock.Unlock, lock.EndDelay) }()
	err = runWhileHeld(ctx, lock.grant, func(ctx context.Context, token Token) error {
		return fn(lock.annotateContext(context.WithValue(ctx, lockContextKey{}, lock)), token)
	})
	if lost := lock.Err(); lost != nil && !errors.Is(err, lost) {
		return errors.Join(lost, err)
	}
	return err
}

type lockContextKey struct{}

// HeldLock returns the lock from the context that [Client.Do] passes to its function, or from a derived context.
// Use it to see which lock [Or] acquired, to set the lock's value, or to check how the previous holder ended.
func HeldLock(ctx context.Context) (l *Lock, ok bool) {
	l, ok = ctx.Value(lockContextKey{}).(*Lock)
	return l, ok
}

// runWhileHeld runs fn with a context that is canceled when ctx is done or the grant ends.
func runWhileHeld(ctx context.Context, g *grant, fn func(context.Context, Token) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(g.ctx, func() { cancel(context.Cause(g.ctx)) })()
	return fn(ctx, g.token)
}

// releaseAfterFunction releases the grant after the user's function, passed to Do or Lead, has returned, even if ctx is done. If
// the grant was lost while that function ran, it ends the lock delay instead, so that the next holder need not wait.
func (g *grant) releaseAfterFunction(ctx context.Context, release, endDelay func(context.Context) error) {
	defer g.functionReturned()
	if g.Err() != nil {
		release = endDelay
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), unlockTimeout)
	defer cancel()
	if err := release(ctx); err != nil && g.session.Err() == nil {
		g.session.table.log.Warn("release not acknowledged", "name", g.Name(), "error", err)
	}
}

// get returns the session, and opens it when there is none. first is the option with the claim that the caller makes next.
func (sh *sharedSession) get(ctx context.Context, first SessionOption) (*Session, error) {
	c := sh.table
	for {
		c.mu.Lock()
		if s := sh.session; s != nil && s.checkLocked() == nil {
			c.mu.Unlock()
			return s, nil
		}
		o := sh.opening
		if o == nil {
			o = &openAttempt{done: make(chan struct{})}
			sh.session, sh.opening = nil, o
			c.mu.Unlock()
			s, err := c.open(ctx, []SessionOption{WithTTL(c.cfg.SessionTTL), first})
			c.mu.Lock()
			sh.session, sh.opening = s, nil
			c.mu.Unlock()
			if ctx.Err() == nil { // If this caller's context ended, a waiting caller with more time tries again.
				o.err = err
			}
			close(o.done)
			return s, err
		}
		c.mu.Unlock()
		select {
		case <-o.done:
			if o.err != nil {
				return nil, o.err
			}
		case <-ctx.Done():
			return nil, &waitError{op: "open session", contextErr: causeOf(ctx), reason: c.conns.disconnectReason()}
		}
	}
}

const (
	// minLeadBackoff and maxLeadBackoff limit how long Lead waits before it campaigns again.
	minLeadBackoff, maxLeadBackoff = 100 * time.Millisecond, 15 * time.Second
	// leadBackoffResetAfter is how long a leadership must last to reset that backoff.
	leadBackoffResetAfter = 30 * time.Second
)

// ErrStop makes [Client.Lead] return. The function may return it directly or wrapped.
var ErrStop = errors.New("stop leading")

// Lead runs a singleton worker. It campaigns in an election, runs fn while it is the leader, and campaigns again,
// until ctx is done or fn has finished its work.
//
// The context passed to fn is canceled when ctx is done or the leadership is lost, and context.Cause returns the
// reason. fn must then stop writing immediately. It can call [LeadershipOf] to set the value, transfer the
// leadership, or check how the previous leader ended. Lead always waits for fn to return, and never runs two calls
// of fn concurrently. What happens next depends on the result of fn:
//
//   - nil, while still the leader: the work is done. Lead resigns and returns nil.
//   - ErrStop, or an error that wraps it: Lead resigns and returns that error.
//   - Any other error, while still the leader: Lead resigns so that another candidate can try, and campaigns again
//     after a backoff.
//   - Any result, after the leadership was lost or fn gave it up: Lead campaigns again after a backoff.
//
// The backoff has jitter, and grows from 100 ms to 15 s as long as each term lasts less than 30 s. When ctx is
// done, Lead resigns and returns an error that wraps the context's error. Lead also returns if a retry cannot
// succeed: an option is invalid or conflicts with the election, the [WithWait] timeout has expired, or the client
// is closed.
//
// [WithValue] sets the candidate's value, and [WithHealthCheck] lets only a healthy process lead. All calls of Lead
// and Do share one session, whose TTL is Config.SessionTTL.
func (c *Client) Lead(ctx context.Context, name string, fn func(ctx context.Context, token Token) error, opts ...CampaignOption) error {
	pause := newBackoff(minLeadBackoff, maxLeadBackoff)
	for {
		tenure, done, err := c.shared.leadOnce(ctx, name, fn, opts)
		if done {
			return err
		}
		if ctx.Err() != nil {
			return &waitError{op: "lead", name: truncateName(name), contextErr: causeOf(ctx), reason: ignoreContextError(ctx, err)}
		}
		if tenure >= leadBackoffResetAfter {
			pause.Reset()
		}
		wait := pause.NextBackOff()
		c.log.Info("campaigning again", "election", name, "pause", wait, "error", err)
		sleepContext(ctx, wait)
	}
}

// leadOnce campaigns once, runs fn as the leader, and returns how long the leadership lasted. If done is true, Lead must return
// err. Otherwise err is the reason to campaign again.
func (sh *sharedSession) leadOnce(
	ctx context.Context, name string, fn func(context.Context, Token) error, opts []CampaignOption,
) (tenure time.Duration, done bool, err error) {
	o := campaignOptions{}
	for _, opt := range opts {
		opt.campaign(&o)
	}
	s, err := sh.get(ctx, WithFirstCampaign(name, o.value, opts...))
	if err != nil {
		return 0, ctx.Err() == nil && isPermanentCampaignError(err), err
	}
	s.beginFunction(nil)
	defer s.endFunction()
	l, err := s.Campaign(ctx, name, o.value, opts...)
	if err != nil {
		return 0, ctx.Err() == nil && isPermanentCampaignError(err), err
	}
	began := sh.table.cfg.Now()
	done, err = l.runAsLeader(ctx, fn)
	return sh.table.cfg.Now() - began, done, err
}

// runAsLeader runs fn while l is the leader. If done is true, Lead must return err. Otherwise err is the reason to campaign
// again.
func (l *Leadership) runAsLeader(ctx context.Context, fn func(context.Context, Token) error) (done bool, err error) {
	// The resignation is deferred, so that it also runs if fn panics.
	defer func() { l.releaseAfterFunction(ctx, l.Resign, l.EndDelay) }()
	err = runWhileHeld(context.WithValue(ctx, leadershipContextKey{}, l), &l.grant, fn)
	lost := l.Err()
	switch {
	case errors.Is(err, ErrStop):
		return true, err
	case lost != nil && (err == nil || errors.Is(err, lost)):
		return false, lost
	case lost != nil:
		return false, errors.Join(lost, err)
	case err == nil && ctx.Err() == nil:
		return true, nil
	}
	return false, err
}

// isPermanentCampaignError reports whether another campaign would fail with the same error.
func isPermanentCampaignError(err error) bool {
	for _, permanent := range []error{ErrInvalid, ErrAgingMismatch, ErrCellNotFound, ErrClosed, ErrHeld, ErrWaitTimedOut, ErrUnhealthy} {
		if errors.Is(err, permanent) {
			return true
		}
	}
	return false
}

// ignoreContextError returns nil if err only repeats the error of ctx, and err otherwise.
func ignoreContextError(ctx context.Context, err error) error {
	if errors.Is(err, ctx.Err()) && !errors.As(err, new(*UnconfirmedError)) {
		return nil
	}
	return err
}

type leadershipContextKey struct{}

// LeadershipOf returns the leadership from the context that [Client.Lead] passes to its function, or from a derived
// context.
func LeadershipOf(ctx context.Context) (l *Leadership, ok bool) {
	l, ok = ctx.Value(leadershipContextKey{}).(*Leadership)
	return l, ok
}

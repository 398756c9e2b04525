package sdk

import (
	"context"
	"errors"
	"time"
)

// unlockTimeout bounds how long Do and Lead wait for the acknowledgement of a release.
const unlockTimeout = 5 * time.Second

// sharedSession is the session that all calls of Do and Lead have in common.
type sharedSession struct {
	all *sessions

	// Guarded by core.mu.
	session *Session // nil: none, or being opened
	opening *opening // nil: none is being opened
}

// opening is the attempt of one caller to open the shared session, for which the
// others wait.
type opening struct {
	over chan struct{} // closed when it is over
	err  error         // why it failed, for all callers that wait; valid once it is over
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
	req, lock, err := c.sessions.prepare(ctx, op, name, &o, opts)
	if err != nil {
		return err
	}
	var s *Session
	if lock != nil {
		s = lock.session
	} else if s, err = c.shared.get(ctx); err != nil {
		return err
	}
	s.beginFunction(lock)
	defer s.endFunction()
	if lock == nil {
		if lock, err = s.claimLock(ctx, op, req, &o); err != nil {
			return err
		}
	}
	// Deferred, so that a panic of fn releases the lock on its way.
	defer func() { lock.giveUp(ctx, lock.Unlock, lock.EndDelay) }()
	err = while(ctx, lock.grant, func(ctx context.Context, token Token) error {
		return fn(lock.in(context.WithValue(ctx, lockKey{}, lock)), token)
	})
	if lost := lock.Err(); lost != nil && !errors.Is(err, lost) {
		return errors.Join(lost, err)
	}
	return err
}

type lockKey struct{}

// HeldLock returns the lock from the context that [Client.Do] passes to its function, or from a derived context.
// Use it to see which lock [Or] acquired, to set the lock's value, or to check how the previous holder ended.
func HeldLock(ctx context.Context) (l *Lock, ok bool) {
	l, ok = ctx.Value(lockKey{}).(*Lock)
	return l, ok
}

// while runs fn with a context that ends with ctx, and with the grant.
func while(ctx context.Context, g *grant, fn func(context.Context, Token) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(g.ctx, func() { cancel(context.Cause(g.ctx)) })()
	return fn(ctx, g.token)
}

// giveUp unlocks or resigns by back, also after the end of ctx. If the grant was lost meanwhile, it ends
// the delay.
func (g *grant) giveUp(ctx context.Context, back, endDelay func(context.Context) error) {
	defer g.functionReturned()
	if g.Err() != nil {
		back = endDelay
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), unlockTimeout)
	defer cancel()
	if err := back(ctx); err != nil && g.session.Err() == nil {
		g.session.all.log.Warn("release not acknowledged", "name", g.Name(), "error", err)
	}
}

// get returns the session, and opens it when there is none. Locks mu.
func (sh *sharedSession) get(ctx context.Context) (*Session, error) {
	c := sh.all
	for {
		c.mu.Lock()
		if s := sh.session; s != nil && s.check() == nil {
			c.mu.Unlock()
			return s, nil
		}
		o := sh.opening
		if o == nil {
			o = &opening{over: make(chan struct{})}
			sh.session, sh.opening = nil, o
			c.mu.Unlock()
			s, err := c.openNew(ctx, []SessionOption{WithTTL(c.cfg.SessionTTL)})
			c.mu.Lock()
			sh.session, sh.opening = s, nil
			c.mu.Unlock()
			if ctx.Err() == nil { // else another one may have more time
				o.err = err
			}
			close(o.over)
			return s, err
		}
		c.mu.Unlock()
		select {
		case <-o.over:
			if o.err != nil {
				return nil, o.err
			}
		case <-ctx.Done():
			return nil, &waitError{op: "open session", ctx: causeOf(ctx), reason: c.conns.trouble()}
		}
	}
}

const (
	// The pauses of Lead between two candidacies.
	leadPause, leadPauseMost = 100 * time.Millisecond, 15 * time.Second
	// leadSettled is after how long a leadership the pauses begin anew.
	leadSettled = 30 * time.Second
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
// [WithValue] sets the candidate's value. All calls of Lead and Do share one session, whose TTL is
// Config.SessionTTL.
func (c *Client) Lead(ctx context.Context, name string, fn func(ctx context.Context, token Token) error, opts ...CampaignOption) error {
	pause := newBackoff(leadPause, leadPauseMost)
	for {
		tenure, done, err := c.shared.leadOnce(ctx, name, fn, opts)
		if done {
			return err
		}
		if ctx.Err() != nil {
			return &waitError{op: "lead", name: shorten(name), ctx: causeOf(ctx), reason: unlessContext(ctx, err)}
		}
		if tenure >= leadSettled {
			pause.Reset()
		}
		wait := pause.NextBackOff()
		c.log.Info("campaigning again", "election", name, "pause", wait, "error", err)
		rest(ctx, wait)
	}
}

// leadOnce campaigns, and runs fn while it leads. It returns how long it led. If Lead is done, err is its result, and
// otherwise the reason to campaign again.
func (sh *sharedSession) leadOnce(ctx context.Context, name string, fn func(context.Context, Token) error, opts []CampaignOption) (tenure time.Duration, done bool, err error) {
	s, err := sh.get(ctx)
	if err != nil {
		return 0, ctx.Err() == nil && pointless(err), err
	}
	s.beginFunction(nil)
	defer s.endFunction()
	o := campaignOptions{}
	for _, opt := range opts {
		opt.campaign(&o)
	}
	l, err := s.Campaign(ctx, name, o.value, opts...)
	if err != nil {
		return 0, ctx.Err() == nil && pointless(err), err
	}
	began := sh.all.cfg.Now()
	done, err = l.reign(ctx, fn)
	return sh.all.cfg.Now() - began, done, err
}

// reign runs fn while l leads. If Lead is done, err is its result, and otherwise the
// reason to stand again.
func (l *Leadership) reign(ctx context.Context, fn func(context.Context, Token) error) (done bool, err error) {
	// Deferred, so that a panic of fn resigns on its way.
	defer func() { l.giveUp(ctx, l.Resign, l.EndDelay) }()
	err = while(context.WithValue(ctx, leadershipKey{}, l), l.grant, fn)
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

// pointless reports whether a candidate that stands again would be refused again.
func pointless(err error) bool {
	for _, hopeless := range []error{ErrInvalid, ErrAgingMismatch, ErrCellNotFound, ErrClosed, ErrHeld, ErrWaitTimedOut} {
		if errors.Is(err, hopeless) {
			return true
		}
	}
	return false
}

// unlessContext returns err, or nil if it only repeats the error of the context.
func unlessContext(ctx context.Context, err error) error {
	if errors.Is(err, ctx.Err()) {
		return nil
	}
	return err
}

type leadershipKey struct{}

// LeadershipOf returns the leadership from the context that [Client.Lead] passes to its function, or from a derived
// context.
func LeadershipOf(ctx context.Context) (l *Leadership, ok bool) {
	l, ok = ctx.Value(leadershipKey{}).(*Leadership)
	return l, ok
}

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

// Do acquires the lock, runs fn and releases the lock. The context of fn ends with
// ctx, and when the lock is lost, with the reason as its cause; fn must then stop
// writing at once.
//
// Do returns why the lock was not acquired, or the error of fn. If the lock was lost
// while fn ran, the error also has the reason, even if fn returned nil: fn may have
// run beside another holder, unless the resource checked the token.
//
// All calls of Do and Lead share one session with Config.SessionTTL, which is opened
// by the first and again after it was lost.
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
	s.beginFunction()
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

// HeldLock finds the lock in the context that [Client.Do] hands to its function, or in one that descends from it: to learn which
// one [Or] got, to proclaim a value, or to read how the predecessor ended.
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
	defer g.releaseIfClosed()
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

// ErrStop ends [Client.Lead] when the function returns it, or an error that
// wraps it.
var ErrStop = errors.New("stop leading")

// Lead is the loop of a worker that must run once: it stands in the election
// until it leads, runs fn while it leads, and stands again, until the context
// ends or fn is done.
//
// The context of fn ends with ctx and when the leadership is lost, with the reason
// as its cause; fn must then stop writing at once. [LeadershipOf] finds the
// leadership in it, to proclaim, to hand over, or to read how the predecessor
// ended. Lead always waits for fn to return, and never runs it twice at a time. The
// result of fn decides:
//
//   - nil, while it leads: the work is done. Lead resigns and returns nil.
//   - ErrStop, or an error that wraps it: Lead resigns and returns that error.
//   - any other error, while it leads: Lead resigns, so that another candidate
//     can try, and stands again after a pause.
//   - any result, after the leadership was lost or given up by fn: Lead stands
//     again after a pause.
//
// The pauses have jitter and grow from 100 ms to 15 s while leaderships last
// less than 30 s. When ctx ends, Lead resigns and returns an error in which
// errors.Is finds that of the context. It also returns when another attempt would
// fail, too: if an option is out of bounds or does not fit the election, if the wait
// given with [WithWait] ran out, and if the client is closed.
//
// [WithValue] gives the value to stand with. All calls of Lead and Do
// share one session with Config.SessionTTL.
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
		c.log.Info("standing again", "election", name, "pause", wait, "error", err)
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
	s.beginFunction()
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

// LeadershipOf finds the leadership in the context that [Client.Lead] hands to
// its function, or in one that descends from it.
func LeadershipOf(ctx context.Context) (l *Leadership, ok bool) {
	l, ok = ctx.Value(leadershipKey{}).(*Leadership)
	return l, ok
}

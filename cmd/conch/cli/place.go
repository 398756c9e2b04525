package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/sdk"
)

const (
	// waitSlack is how long after --wait ran out the cell may take to say so.
	waitSlack = time.Second
	// lossSilence is the least time between two reports of a lost place.
	lossSilence = time.Minute
)

// place is a place in line, for a lock or to lead, with the session that it is in and the
// signals that end the wait, or what follows it. An outage of the cluster ends the session,
// and the place with it.
type place struct {
	a       *App
	r       *request
	signals <-chan os.Signal

	next    *time.Timer // for the next explanation of the wait
	hurried atomic.Bool // a signal asked for the end, and nothing is left to do but to tell the cluster

	mu sync.Mutex
	c  cell    // nil: not connected yet
	s  session // nil: none yet
}

// inLine runs f with a place, and leaves that afterwards.
func (r *request) inLine(a *App, f func(p *place) error) (err error) {
	signals, stop := r.listen()
	defer stop(&err)
	p := &place{a: a, r: r, signals: signals}
	defer p.leave()
	return f(p)
}

// take waits until a claim is decided, for as long as --wait says, and claims anew
// when the place in line was lost. Only the first contact with the cluster must come
// within --timeout. claim gets how much of the wait is left.
func take[T any](ctx context.Context, p *place, claim func(ctx context.Context, s session, wait time.Duration) (T, error)) (T, error) {
	var nothing T
	a, r := p.a, p.r
	if err := p.arrive(ctx); err != nil {
		return nothing, err
	}
	p.tellSoon() // the way to the cluster may have taken long
	if r.try || r.bounded {
		most := a.global.timeout
		if r.bounded {
			most = r.wait + waitSlack
		}
		var done context.CancelFunc
		ctx, done = context.WithTimeout(ctx, most)
		defer done()
	}
	var again pauses
	var reported time.Time // when a loss was reported last
	lost := false          // and that was just now
	for began, wait := time.Now(), r.wait; ; wait = max(r.wait-time.Since(began), time.Millisecond) {
		entered := time.Now()
		s, err := p.enter(ctx)
		if err == nil {
			if lost {
				p.tellSoon()
			}
			var it T
			if it, err = claim(ctx, s, wait); err == nil {
				return it, nil
			}
		}
		switch {
		case r.bounded && ctx.Err() == context.DeadlineExceeded:
			return nothing, exitWith(r.conflict, fmt.Errorf("%s: --wait %v ran out while the cluster was away: %s", r.what, r.wait, noAnswer(err)))
		case r.try || ctx.Err() != nil || !errors.Is(err, sdk.ErrSessionExpired):
			return nothing, err
		}
		if lost = reported.IsZero() || time.Since(reported) >= lossSilence; lost {
			reported = time.Now()
			a.say("%s: the place in line was lost: %s; standing in line again", r.what, a.explain(err))
		}
		select {
		case <-time.After(again.next(time.Since(entered))):
		case <-ctx.Done():
		}
	}
}

// arrive connects and opens the first session, within --timeout.
func (p *place) arrive(ctx context.Context) error {
	if c, _ := p.now(); c != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, p.a.global.timeout)
	defer cancel()
	c, err := p.a.connect(ctx)
	if err != nil {
		return err
	}
	p.mu.Lock()
	p.c = c
	p.mu.Unlock()
	_, err = p.enter(ctx)
	return err
}

// enter returns the session, or a new one when it is over. That takes as long as
// the cluster is away.
func (p *place) enter(ctx context.Context) (session, error) {
	c, s := p.now()
	if s != nil && s.Err() == nil {
		return s, nil
	}
	s, err := c.Open(ctx, append(p.r.sessionOptions(), sdk.WithTTL(p.r.ttl), sdk.WithLabels(p.r.allLabels))...)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.s = s
	return s, nil
}

// tellSoon starts the timer after which a wait is explained.
func (p *place) tellSoon() {
	silence := logSilence
	if p.a.ErrTerminal {
		silence = terminalSilence
	}
	if p.next == nil {
		p.next = time.NewTimer(silence)
	}
	p.next.Reset(silence)
}

// now returns the connection and the session, nil if there was none yet.
func (p *place) now() (cell, session) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.c, p.s
}

// refused gives the error of a claim its exit status. find adds to a refusal who holds what
// was claimed, if it finds that.
func (p *place) refused(ctx context.Context, err error, find func(ctx context.Context, c cell, refusal sdk.Error) *sdk.Error) error {
	switch {
	case errors.Is(err, sdk.ErrHeld), errors.Is(err, sdk.ErrWaitTimedOut):
		var refusal *sdk.Error
		if errors.As(err, &refusal) {
			ctx, cancel := context.WithTimeout(ctx, p.a.global.timeout)
			defer cancel()
			c, _ := p.now()
			if full := find(ctx, c, *refusal); full != nil {
				err = full
			}
		}
		return exitWith(p.r.conflict, p.markOuter(err))
	case errors.Is(err, sdk.ErrDeadlock):
		return exitWith(p.r.conflict, outerHolder{err})
	case errors.Is(err, sdk.ErrSessionExpired): // with --try alone
		return exitWith(exitNoCluster, fmt.Errorf("%s: no contact with the cluster: %w", p.r.what, err))
	}
	return err
}

// delayed is a refusal during a lock delay, which follows a loss or is the rest of --at-least.
func (p *place) delayed(refusal sdk.Error, until *time.Time) *sdk.Error {
	refusal.Message = "a lock delay after the last holder ends " + p.a.printer(p.a.Err).Until(until)
	return &refusal
}

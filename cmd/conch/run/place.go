package run

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/conch-lock/conch/cmd/conch/child"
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
	a       *Program
	r       *Request
	signals <-chan os.Signal

	next    *time.Timer // for the next explanation of the wait
	hurried atomic.Bool // a signal asked for the end, and nothing is left to do but to tell the cluster

	mu sync.Mutex
	c  *sdk.Client  // nil: not connected yet
	s  *sdk.Session // nil: none yet
}

// inLine runs f with a place, and leaves that afterwards.
func (r *Request) inLine(a *Program, f func(p *place) error) (err error) {
	if err := r.find(); err != nil {
		return err
	}
	signals, stop := r.listen()
	defer stop(&err)
	p := &place{a: a, r: r, signals: signals}
	defer p.leave()
	return f(p)
}

// take waits until a claim is decided, for as long as --wait says, and claims anew
// when the place in line was lost. Only the first contact with the cluster must come
// within --timeout. claim gets how much of the wait is left.
func take[T any](ctx context.Context, p *place, claim func(ctx context.Context, s *sdk.Session, wait time.Duration) (T, error)) (T, error) {
	var nothing T
	a, r := p.a, p.r
	if err := p.arrive(ctx); err != nil {
		return nothing, err
	}
	p.tellSoon() // the way to the cluster may have taken long
	if r.Try || r.Bounded {
		most := a.Timeout
		if r.Bounded {
			most = r.Wait + waitSlack
		}
		var done context.CancelFunc
		ctx, done = context.WithTimeout(ctx, most)
		defer done()
	}
	var again pauses
	var reported time.Time // when a loss was reported last
	lost := false          // and that was just now
	for began, wait := time.Now(), r.Wait; ; wait = max(r.Wait-time.Since(began), time.Millisecond) {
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
		case r.Bounded && ctx.Err() == context.DeadlineExceeded:
			return nothing, exitWith(r.Conflict, fmt.Errorf("%s: --wait %v expired while the cluster was unreachable: %s", r.What, r.Wait, noAnswer(err)))
		case r.Try || ctx.Err() != nil || !errors.Is(err, sdk.ErrSessionExpired):
			return nothing, err
		}
		if lost = reported.IsZero() || time.Since(reported) >= lossSilence; lost {
			reported = time.Now()
			a.say("%s: lost the queue position: %s; rejoining the queue", r.What, a.Messages.Explain(err))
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
	ctx, cancel := context.WithTimeout(ctx, p.a.Timeout)
	defer cancel()
	c, err := p.a.Connect(ctx)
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
func (p *place) enter(ctx context.Context) (*sdk.Session, error) {
	c, s := p.now()
	if s != nil && s.Err() == nil {
		return s, nil
	}
	s, err := c.NewSession(ctx, append(p.r.sessionOptions(), sdk.WithTTL(p.r.TTL), sdk.WithLabels(p.r.Labels))...)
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
	if p.a.Terminal {
		silence = terminalSilence
	}
	if p.next == nil {
		p.next = time.NewTimer(silence)
	}
	p.next.Reset(silence)
}

// now returns the connection and the session, nil if there was none yet.
func (p *place) now() (*sdk.Client, *sdk.Session) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.c, p.s
}

// refused gives the error of a claim its exit status. find adds to a refusal who holds what
// was claimed, if it finds that.
func (p *place) refused(ctx context.Context, err error, find func(ctx context.Context, c *sdk.Client, refusal sdk.Error) *sdk.Error) error {
	switch {
	case errors.Is(err, sdk.ErrHeld), errors.Is(err, sdk.ErrWaitTimedOut):
		var refusal *sdk.Error
		if errors.As(err, &refusal) {
			ctx, cancel := context.WithTimeout(ctx, p.a.Timeout)
			defer cancel()
			c, _ := p.now()
			if full := find(ctx, c, *refusal); full != nil {
				err = full
			}
		}
		return exitWith(p.r.Conflict, p.markOuter(err))
	case errors.Is(err, sdk.ErrDeadlock):
		return exitWith(p.r.Conflict, OuterHolder{err})
	case errors.Is(err, sdk.ErrSessionExpired): // with --try alone
		return exitWith(ExitNoCluster, fmt.Errorf("%s: lost contact with the cluster: %w", p.r.What, err))
	}
	return err
}

// delayed is a refusal during a lock delay, which follows a loss or is the rest of --at-least.
func (p *place) delayed(refusal sdk.Error, until *time.Time) *sdk.Error {
	refusal.Message = "the lock delay after the previous holder ends " + p.a.Messages.Until(until)
	return &refusal
}

// listen starts to receive signals. A request without a command ends with the process that
// started it. stop ends it, and has *err say that SIGINT came when nothing was left to
// interrupt but the release: the script around conch is to end then, too.
func (t *Request) listen() (signals <-chan os.Signal, stop func(err *error)) {
	listen := child.Listen
	if len(t.Cmd) == 0 {
		listen = child.ListenForStarter
	}
	signals, end := listen()
	return signals, func(err *error) {
		end()
		for {
			select {
			case sig := <-signals:
				if sig == syscall.SIGINT && len(t.Cmd) > 0 && codeOf(*err) == 0 {
					*err = diedOf(syscall.SIGINT, nil)
				}
			default:
				return
			}
		}
	}
}

const (
	// closePatience bounds how long the end of this process waits for the cluster to hear
	// of it.
	closePatience = 2 * time.Second
	// hurry is what a signal leaves of that: enough for a change of the leader.
	hurry = time.Second
)

// farewell is the context for the last requests to the cluster. It lasts for
// this time at most, and ends shortly after a signal: the command has ended, and the user does
// not want to wait for a cluster that does not answer.
func (p *place) farewell(most time.Duration) (ctx context.Context, done func()) {
	if p.hurried.Load() {
		most = min(most, hurry)
	}
	ctx, cancel := context.WithTimeout(context.Background(), most)
	signals := make(chan os.Signal, 1) // beside those of Listen, which get the signal, too
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT} {
		if !signal.Ignored(s) {
			signal.Notify(signals, s)
		}
	}
	go func() { // ends with ctx
		select {
		case <-signals:
			p.hurried.Store(true)
			time.AfterFunc(hurry, cancel)
		case <-ctx.Done():
		}
	}()
	return ctx, func() {
		signal.Stop(signals)
		cancel()
	}
}

// giveBack ends what this process holds, by end. When the cell does not confirm that, the
// session ends it.
func (p *place) giveBack(h Tenure, end func(context.Context) error) {
	if h.Err() != nil {
		return
	}
	ctx, done := p.farewell(p.a.Timeout)
	defer done()
	err := end(ctx)
	if err == nil {
		return
	}
	why := p.a.Messages.Explain(err)
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		why = noAnswer(err)
	}
	p.a.say("%s: the cluster did not confirm the release, which now happens when the session expires (TTL %v): %s", p.r.What, p.r.TTL, why)
}

// leave ends the session and the connection.
func (p *place) leave() {
	c, s := p.now()
	if s != nil && s.Err() == nil {
		ctx, done := p.farewell(min(p.a.Timeout, closePatience))
		_ = s.Close(ctx) // the session ends by itself when this did not arrive
		done()
	}
	if c != nil {
		_ = c.Close()
	}
}

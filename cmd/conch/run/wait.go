package run

import (
	"context"
	"errors"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

// How long conch waits without a word. After the first message each silence is as
// long as the whole wait before it, so that a day of waiting makes a dozen lines.
const (
	terminalSilence = time.Second     // the first one, with a person at a terminal
	logSilence      = 5 * time.Second // the first one, without
	leastSilence    = 10 * time.Minute
)

// waitFor takes a place in line for what claim claims and waits for it, or for a signal that
// ends the wait, and now and then says what find finds in the way. A claim that is granted
// together with a signal is given to giveBack.
func waitFor[T any](ctx context.Context, p *place, claim func(ctx context.Context, s *sdk.Session, wait time.Duration) (T, error), find finder, giveBack func(T)) (T, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	var telling sync.WaitGroup
	defer func() {
		cancel(nil)
		telling.Wait()
	}()
	type outcome struct {
		it  T
		err error
	}
	began, decided := time.Now(), make(chan outcome, 1)
	p.tellSoon()
	defer p.next.Stop()
	go func() { // ends with the claim, which ends with the context
		it, err := take(ctx, p, claim)
		decided <- outcome{it, err}
	}()
	var stopped error
	for {
		select {
		case o := <-decided:
			if stopped == nil {
				return o.it, o.err
			}
			if o.err == nil {
				giveBack(o.it)
			}
			var nothing T
			return nothing, stopped
		case sig := <-p.signals:
			if ends(sig) {
				stopped = p.interrupted(sig)
				p.hurried.Store(true)
				cancel(stopped)
			}
		case <-p.next.C:
			telling.Go(func() {
				if !p.tell(ctx, find) {
					p.tellSoon()
				}
			})
			p.next.Reset(max(leastSilence, time.Since(began)))
		}
	}
}

// pause lets some time pass before the next attempt, unless a signal ends that.
func (p *place) pause(d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
			return nil
		case sig := <-p.signals:
			if ends(sig) {
				return p.interrupted(sig)
			}
		}
	}
}

func (p *place) interrupted(sig os.Signal) error {
	s := sig.(syscall.Signal)
	return diedOf(s, &interrupted{s, p.r.What})
}

// The pauses between two attempts to get a place grow from the one to the other
// while a place lasts less than settled.
const (
	leastPause = 100 * time.Millisecond
	mostPause  = 5 * time.Second
	settled    = 30 * time.Second
)

// pauses counts the pauses; the zero value is for the first one.
type pauses struct{ last time.Duration }

// next is how long to pause, after a place that lasted for the given time.
func (p *pauses) next(lasted time.Duration) time.Duration {
	p.last = min(2*p.last, mostPause)
	if p.last == 0 || lasted > settled {
		p.last = leastPause
	}
	return p.last
}

// obstacle is what a claim waits for.
type obstacle struct {
	why   string // a sentence; empty: nothing is in the way
	place int    // in line; 0: it is not among the first, which are listed
	outer string // what this command runs under itself, and waits for: "lock" or "leadership"
}

// finder finds what a claim of session s waits for.
type finder func(ctx context.Context, c *sdk.Client, s *sdk.Session) (obstacle, error)

// tell prints what the claim waits for. It returns false when find finds nothing: the claim
// may not be in line yet.
func (p *place) tell(ctx context.Context, find finder) bool {
	a := p.a
	c, s := p.now()
	if a.Results.JSON || a.Quiet && len(a.outerSessions()) == 0 {
		return true
	}
	if s == nil {
		return false
	}
	soon, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	o, err := find(soon, c, s)
	switch {
	case ctx.Err() != nil: // the wait is over
	case err != nil:
		a.say("%s: waiting for the cluster: %s", p.r.What, noAnswer(err))
	case s.Err() != nil: // the place was lost meanwhile
		return false
	case o.outer != "":
		a.Insist("deadlock: %s, and this command already runs under that %s", o.why, o.outer)
	case o.why == "":
		return false
	case o.place == 0:
		a.say("waiting in a long queue: %s", o.why)
	default:
		a.say("waiting, %s in line: %s", report.Ordinal(o.place), o.why)
	}
	return true
}

// noAnswer says why a question was not answered in time.
func noAnswer(err error) string {
	var away *sdk.UnreachableError
	if errors.As(err, &away) {
		return report.Text(away.Error())
	}
	return "no response"
}

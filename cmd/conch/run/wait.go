package run

import (
	"context"
	"errors"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

// These durations schedule the messages that say what conch is waiting for. After the first message, each interval is as long as
// the whole wait so far, so a day of waiting prints about a dozen lines.
const (
	firstStatusDelayTerminal = time.Second     // if standard error is a terminal
	firstStatusDelayLog      = 5 * time.Second // if standard error is a file or pipe
	minStatusInterval        = 10 * time.Minute
)

// waitFor queues a request with claim, and waits until it is granted or a signal ends the wait. From time to time it prints the
// blocker that find reports. If the request is granted just as a signal arrives, waitFor passes the result to release.
func waitFor[T any](
	ctx context.Context, p *waiter, claim func(ctx context.Context, s *sdk.Session, wait time.Duration) (T, error),
	find blockerFinder, release func(T),
) (T, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	var printing sync.WaitGroup
	defer func() {
		cancel(nil)
		printing.Wait()
	}()
	type outcome struct {
		value T
		err   error
	}
	began, decided := time.Now(), make(chan outcome, 1)
	p.resetStatusTimer()
	defer p.statusTimer.Stop()
	go func() { // This goroutine ends when ctx is canceled, at the latest.
		value, err := acquireWithRetry(ctx, p, claim, find)
		decided <- outcome{value, err}
	}()
	var stopped error
	stop := p.request.stop
	for {
		select {
		case o := <-decided:
			if stopped == nil {
				return o.value, o.err
			}
			if o.err == nil {
				release(o.value)
			}
			var nothing T
			return nothing, stopped
		case sig := <-p.signals:
			if handleSignal(sig) {
				stopped = p.interruptError(sig)
				p.interruptedBySignal.Store(true)
				cancel(stopped)
			}
		case <-stop:
			stop, stopped = nil, errStopped
			p.interruptedBySignal.Store(true)
			cancel(stopped)
		case <-p.statusTimer.C:
			printing.Go(func() {
				if !p.printWaitStatus(ctx, find) {
					p.resetStatusTimer()
				}
			})
			p.statusTimer.Reset(max(minStatusInterval, time.Since(began)))
		}
	}
}

// sleep waits for d before the next attempt. It returns an error if a terminating signal arrives first.
func (p *waiter) sleep(d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
			return nil
		case <-p.request.stop:
			return errStopped
		case sig := <-p.signals:
			if handleSignal(sig) {
				return p.interruptError(sig)
			}
		}
	}
}

func (p *waiter) interruptError(sig os.Signal) error {
	s := sig.(syscall.Signal)
	return signalStatus(s, &interruptedError{s, p.request.Description})
}

// The backoff between two attempts to join the queue doubles from minRetryBackoff to maxRetryBackoff. An attempt that lasts
// longer than backoffResetAfter resets it.
const (
	minRetryBackoff   = 100 * time.Millisecond
	maxRetryBackoff   = 5 * time.Second
	backoffResetAfter = 30 * time.Second
)

// retryBackoff computes exponential delays between attempts. The zero value is ready to use.
type retryBackoff struct{ delays *backoff.ExponentialBackOff }

// next returns the delay before the next attempt, given how long the previous attempt lasted.
func (p *retryBackoff) next(lasted time.Duration) time.Duration {
	if p.delays == nil || lasted > backoffResetAfter {
		p.delays = backoff.NewExponentialBackOff(backoff.WithInitialInterval(minRetryBackoff), backoff.WithMultiplier(2),
			backoff.WithMaxInterval(maxRetryBackoff), backoff.WithMaxElapsedTime(0), backoff.WithRandomizationFactor(0))
	}
	return p.delays.NextBackOff()
}

// blocker describes what a queued request is waiting for.
type blocker struct {
	description string // a sentence for the user; empty if nothing blocks the request
	position    int    // position in the queue; 0 if the request is beyond the listed waiters
	outerKind   string // "lock" or "leadership" if an enclosing conch command is the blocker; otherwise empty
}

// blockerFinder looks up what the request of session s is waiting for.
type blockerFinder func(ctx context.Context, c *sdk.Client, s *sdk.Session) (blocker, error)

// printWaitStatus prints what the request is waiting for. It returns false if find reports no blocker, for example because the
// request is not in the queue yet.
func (p *waiter) printWaitStatus(ctx context.Context, find blockerFinder) bool {
	a := p.program
	c, s := p.clientAndSession()
	if a.Results.JSON || (a.Quiet && len(a.outerSessions()) == 0) {
		return true
	}
	if s == nil {
		return false
	}
	queryCtx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	o, err := find(queryCtx, c, s)
	switch {
	case ctx.Err() != nil: // The wait has ended.
	case err != nil:
		p.warnOfOutage(err)
	case s.Err() != nil: // The session, and with it the queue position, was lost meanwhile.
		return false
	case o.outerKind != "":
		a.PrintAlways("deadlock: %s, and this command already runs under that %s", o.description, o.outerKind)
	case o.description == "":
		return false
	case o.position == 0:
		p.hasReportedWait.Store(true)
		a.printf("waiting in a long queue: %s%s", o.description, p.waitNote)
	default:
		p.hasReportedWait.Store(true)
		a.printf("waiting, %s in line: %s%s", report.Ordinal(o.position), o.description, p.waitNote)
	}
	return true
}

// describeTimeout says why a request to the cluster got no response in time.
func describeTimeout(err error) string {
	if unreachable, ok := errors.AsType[*sdk.UnreachableError](err); ok {
		return report.Escape(unreachable.Error())
	}
	return "no response"
}

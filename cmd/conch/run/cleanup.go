package run

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// This file gives up what conch holds or has requested, and reports what the cluster does not confirm.

const (
	// closeTimeout limits how long conch waits for the cluster to acknowledge the end of the session before it exits.
	closeTimeout = 2 * time.Second
	// interruptedCloseTimeout limits the cleanup after a signal. It is long enough for a leader failover.
	interruptedCloseTimeout = time.Second
)

// cleanupContext returns the context for the last requests to the cluster. It expires after timeout, or shortly after a signal,
// because the command has ended and the user does not want to wait for an unresponsive cluster.
func (p *waiter) cleanupContext(timeout time.Duration) (ctx context.Context, done func()) {
	if p.interruptedBySignal.Load() {
		timeout = min(timeout, interruptedCloseTimeout)
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	signals := make(chan os.Signal, 1) // The channel from child.Listen receives these signals too.
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT} {
		if !signal.Ignored(s) {
			signal.Notify(signals, s)
		}
	}
	go func() { // This goroutine ends with ctx.
		select {
		case <-signals:
			p.interruptedBySignal.Store(true)
			time.AfterFunc(interruptedCloseTimeout, cancel)
		case <-ctx.Done():
		}
	}()
	return ctx, func() {
		signal.Stop(signals)
		cancel()
	}
}

// tryRelease gives up a lock or leadership by calling end, unless it has already ended. It waits for at most --timeout.
func (p *waiter) tryRelease(h Tenure, end func(context.Context) error) error {
	if h.Err() != nil {
		return nil
	}
	ctx, done := p.cleanupContext(p.program.Timeout)
	defer done()
	return end(ctx)
}

// release is like tryRelease, and reports a failure. With --quiet the report is left to close, because the end of the session may
// still free the lock.
func (p *waiter) release(h Tenure, end func(context.Context) error) {
	err := p.tryRelease(h, end)
	if err == nil {
		return
	}
	why := p.program.Messages.DescribeError(err)
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		why = describeTimeout(err)
	}
	p.reportedSession = h.Session()
	warning := fmt.Sprintf("%s: the cluster did not confirm the release, so it may stay held for up to %v: %s", p.request.Description,
		max(p.request.TTL+p.request.effectiveLockDelay(), p.request.AtLeast), why)
	if p.program.Quiet && p.request.AtLeast == 0 {
		p.deferredWarning = warning
		return
	}
	p.program.PrintAlways("%s", warning)
}

// discard gives up a lock or leadership under which nothing has run, so that --at-least does not block others.
func (p *waiter) discard(h Tenure) { p.release(h, h.Discard) }

// deferUnconfirmed removes an UnconfirmedError from the error of a lock request or campaign, and leaves it to close, which
// reports it unless the cluster confirms the cancellation by then.
func (p *waiter) deferUnconfirmed(err error) error {
	if errors.As(err, &p.unconfirmed) {
		return p.unconfirmed.Err
	}
	return err
}

// close closes the session and the client. It waits until the cluster has confirmed all releases and cancellations, but not for
// the end of a session that holds nothing. It returns what may stay held and has not been reported yet, or nil.
func (p *waiter) close() *sdk.UnconfirmedError {
	c, s := p.clientAndSession()
	if c == nil {
		return nil
	}
	defer c.Close()
	ctx, done := p.cleanupContext(p.program.Timeout)
	defer done()
	var unreleased *sdk.UnconfirmedError
	if s != nil && s.Err() == nil {
		closeCtx, cancel := context.WithTimeout(ctx, closeTimeout)
		defer cancel()
		err := s.CloseNoWait(closeCtx)
		errors.As(err, &unreleased) // After any other error, an empty session expires.
		if err == nil && s == p.reportedSession {
			p.deferredWarning = ""
		}
	}
	if p.deferredWarning != "" {
		p.program.PrintAlways("%s", p.deferredWarning) // The exit code is the command's, and does not show the failure.
	}
	switch {
	case p.unconfirmed != nil && !p.unconfirmed.Wait(ctx):
		return p.unconfirmed
	case unreleased != nil && s != p.reportedSession && !unreleased.Wait(ctx):
		return unreleased
	}
	return nil
}

// closeAndReport closes the waiter, and returns the result err of its run, extended by what may stay held. If err has no message
// to extend, closeAndReport prints its own.
func (p *waiter) closeAndReport(err error) error {
	left := p.close()
	if left == nil {
		return err
	}
	var s *Status
	if err == nil || (errors.As(err, &s) && s.Err == nil) {
		left.Err = fmt.Errorf("%s: %s", p.request.Description, describeTimeout(left.Err))
		p.program.PrintAlways("%v", left)
		return err
	}
	left.Err = err
	return left
}

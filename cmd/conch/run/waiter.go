package run

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/sdk"
)

const (
	// waitTimeoutSlack is how long after --wait has expired the client still waits for the cell to report the timeout.
	waitTimeoutSlack = 2 * time.Second
	// minRequeueMessageInterval is the shortest time between two messages about a lost queue position.
	minRequeueMessageInterval = time.Minute
	// outageWarningInterval is how often a waiter says that its credential is rejected, and a candidate that it cannot reach the cluster.
	outageWarningInterval = 30 * time.Second
)

// waiter queues for a lock or leadership. It owns the client, the session, and the signals that end the wait or the command. If
// a cluster outage ends the session, the waiter loses its queue position and opens a new session.
type waiter struct {
	program *Program
	request *Request
	signals <-chan os.Signal
	// firstClaim makes the first session open together with the request that follows, which saves a round trip. It may be nil.
	firstClaim sdk.SessionOption
	// precondition runs while the first session opens, and its error ends the wait. It may be nil.
	precondition func(context.Context, *sdk.Client) error
	// healthTimeout is how long the health check that precedes a request may take, in addition to --timeout. It is 0 without one.
	healthTimeout time.Duration
	isCandidate   bool // the request is a campaign

	waitNote            string      // appended to the wait status, which is then printed early
	statusTimer         *time.Timer // fires when the next message about the wait is due
	hasReportedWait     atomic.Bool // a message has said that the request waits
	interruptedBySignal atomic.Bool // a signal asked conch to exit, so the cleanup uses a short timeout

	unconfirmed     *sdk.UnconfirmedError // the latest cancellation that was still pending when its request failed; may be nil
	reportedSession *sdk.Session          // the session whose failed release has its own message; may be nil
	deferredWarning string                // with --quiet: the message about reportedSession, which close prints; may be empty

	mu      sync.Mutex
	client  *sdk.Client  // nil until connected
	session *sdk.Session // nil until the first session is open
}

// withWaiter looks up the command, calls f with a new waiter, and closes the waiter afterwards.
func (r *Request) withWaiter(a *Program, f func(p *waiter) error) (err error) {
	if err := r.lookUpCommand(); err != nil {
		return err
	}
	if err := r.checkFenceConfig(a); err != nil {
		return err
	}
	signals, stop := r.listenForSignals()
	defer stop(&err)
	p := &waiter{program: a, request: r, signals: signals}
	defer func() { err = p.closeAndReport(err) }()
	return f(p)
}

// acquireWithRetry calls claim until the request is granted or rejected, or --wait expires. If the session expires, it opens a
// new session and rejoins the queue. Program.Timeout limits only the first contact with the cluster. claim receives the remaining
// --wait time.
func acquireWithRetry[T any](
	ctx context.Context, p *waiter, claim func(ctx context.Context, s *sdk.Session, wait time.Duration) (T, error),
	find blockerFinder,
) (T, error) {
	var nothing T
	a, r := p.program, p.request
	if err := p.connect(ctx); err != nil {
		return nothing, err
	}
	p.resetStatusTimer() // Connecting may have taken a long time.
	if r.Try || r.HasWait {
		timeout := a.Timeout
		if r.HasWait {
			timeout = r.Wait + waitTimeoutSlack
		}
		if !r.HasWait || r.Wait == 0 { // A request that does not wait still waits for its first health check.
			timeout += p.healthTimeout
		}
		var done context.CancelFunc
		ctx, done = context.WithTimeout(ctx, timeout)
		defer done()
	}
	var lastBlocker atomic.Pointer[blocker]
	if r.HasWait && r.Wait > 0 { // The cell reports the timeout late after an outage, which has stopped its clock.
		defer time.AfterFunc(r.Wait+waitTimeoutSlack/2, func() { lastBlocker.Store(p.confirmBlocker(ctx, find)) }).Stop()
	}
	var backoff retryBackoff
	var reported time.Time // when a lost queue position was last reported
	lost := false          // the previous attempt reported a lost queue position
	for began, wait := time.Now(), r.Wait; ; wait = max(r.Wait-time.Since(began), time.Millisecond) {
		entered := time.Now()
		s, err := p.awaitSession(ctx)
		if err == nil {
			if lost {
				p.resetStatusTimer()
			}
			var result T
			result, err = claim(ctx, s, wait)
			if err == nil {
				p.unconfirmed = nil // The grant shows that no earlier request blocks the lock.
				return result, nil
			}
			err = p.deferUnconfirmed(err)
		}
		switch {
		case r.HasWait && ctx.Err() == context.DeadlineExceeded:
			return nothing, r.waitTimeoutError(lastBlocker.Load(), err)
		case r.Try || ctx.Err() != nil || !errors.Is(err, sdk.ErrSessionExpired):
			return nothing, err
		}
		lost = reported.IsZero() || time.Since(reported) >= minRequeueMessageInterval
		if lost {
			reported = time.Now()
			a.warnf("%s: lost the queue position: %s; rejoining the queue", r.Description, a.Messages.DescribeError(err))
		}
		select {
		case <-time.After(backoff.next(time.Since(entered))):
		case <-ctx.Done():
		}
	}
}

// confirmBlocker returns what the request waits for, or nil unless the cluster responds and has the request in its queue.
func (p *waiter) confirmBlocker(ctx context.Context, find blockerFinder) *blocker {
	c, s := p.clientAndSession()
	if b, err := find(ctx, c, s); err == nil && b.description != "" {
		return &b
	}
	return nil
}

// waitTimeoutError returns the error of a wait that has ended with err before the cell reported the timeout. Scripts take the conflict
// exit code for "another process has the lock", so that code needs a blocker that the cluster has confirmed after the timeout.
func (r *Request) waitTimeoutError(confirmed *blocker, err error) error {
	expired := fmt.Sprintf("%s: %s %v expired", r.Description, cmp.Or(r.WaitFlag, "--wait"), r.Wait)
	if confirmed != nil {
		return exitWith(r.ConflictExitCode, fmt.Errorf("%s: %s", expired, confirmed.description))
	}
	return exitWith(ExitNoCluster, fmt.Errorf("%s while the cluster was unreachable: %s", expired, describeTimeout(err)))
}

// connect connects to the cluster and opens the first session.
func (p *waiter) connect(ctx context.Context) error {
	if c, _ := p.clientAndSession(); c != nil {
		return nil
	}
	return p.request.reachCluster(ctx, p.program, p.openFirstSession, p.warnOfOutage)
}

// warnOfOutage says that the request waits for the cluster.
func (p *waiter) warnOfOutage(err error) {
	p.hasReportedWait.Store(true)
	p.program.warnf("%s: waiting for the cluster: %s", p.request.Description, describeTimeout(err))
}

// openFirstSession is one attempt of connect. Only the attempt that creates the client sends the first claim, because the client
// repeats an abandoned request with a claim until the cluster responds.
func (p *waiter) openFirstSession(ctx context.Context) (err error) {
	var opts []sdk.SessionOption
	c, _ := p.clientAndSession()
	if c == nil {
		c, err = p.program.Connect(ctx)
		if err != nil {
			return err
		}
		p.mu.Lock()
		p.client = c
		p.mu.Unlock()
		if p.firstClaim != nil {
			opts = append(opts, p.firstClaim)
		}
	}
	var checking sync.WaitGroup
	var checkErr error
	if p.precondition != nil {
		checking.Go(func() { checkErr = p.precondition(ctx, c) })
	}
	_, err = p.ensureSession(ctx, opts...)
	checking.Wait()
	return cmp.Or(err, checkErr)
}

// awaitSession is ensureSession with a repeated warning while the client cannot connect because of its credential. A
// candidate warns of any outage.
func (p *waiter) awaitSession(ctx context.Context) (*sdk.Session, error) {
	for {
		attempt, cancel := context.WithTimeout(ctx, outageWarningInterval)
		s, err := p.ensureSession(attempt)
		hasTimedOut := err != nil && attempt.Err() != nil && ctx.Err() == nil
		cancel()
		if !hasTimedOut {
			return s, err
		}
		if errors.Is(err, sdk.ErrUnauthenticated) {
			p.program.warnf("%s: waiting for a valid credential: %s", p.request.Description, describeTimeout(err))
		} else if p.isCandidate {
			p.warnOfOutage(err)
		}
	}
}

// ensureSession returns the current session, or opens a new session if it has ended. It blocks while the cluster is unreachable.
func (p *waiter) ensureSession(ctx context.Context, opts ...sdk.SessionOption) (*sdk.Session, error) {
	c, s := p.clientAndSession()
	if s != nil && s.Err() == nil {
		return s, nil
	}
	opts = append(opts, p.request.sessionOptions()...)
	// The lock request carries the whole lock delay, so that --lock-delay can also shorten it.
	opts = append(opts, sdk.WithTTL(p.request.TTL), sdk.WithSessionLockDelay(0), sdk.WithLabels(p.request.Labels))
	s, err := c.NewSession(ctx, opts...)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.session = s
	return s, nil
}

// resetStatusTimer schedules the first message that says what conch is waiting for.
func (p *waiter) resetStatusTimer() {
	delay := firstStatusDelayLog
	if p.program.Terminal || p.waitNote != "" {
		delay = firstStatusDelayTerminal
	}
	if p.statusTimer == nil {
		p.statusTimer = time.NewTimer(delay)
	}
	p.statusTimer.Reset(delay)
}

// clientAndSession returns the current client and session. Either is nil if it has not been created yet.
func (p *waiter) clientAndSession() (*sdk.Client, *sdk.Session) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.client, p.session
}

// explainRejection attaches the exit code to the error of a lock request or campaign. If the lock is held, addHolder may return
// a more detailed error that names the holder.
func (p *waiter) explainRejection(
	ctx context.Context, err error, addHolder func(ctx context.Context, c *sdk.Client, rejection sdk.Error) *sdk.Error,
) error {
	switch {
	case errors.Is(err, sdk.ErrHeld), errors.Is(err, sdk.ErrWaitTimedOut):
		if rejection, ok := errors.AsType[*sdk.Error](err); ok {
			ctx, cancel := context.WithTimeout(ctx, p.program.Timeout)
			defer cancel()
			c, _ := p.clientAndSession()
			if full := addHolder(ctx, c, *rejection); full != nil {
				err = full
			}
		}
		return exitWith(p.request.ConflictExitCode, p.wrapIfOuterHolder(err))
	case errors.Is(err, sdk.ErrDeadlock):
		return exitWith(p.request.ConflictExitCode, OuterHolderError{err})
	case errors.Is(err, sdk.ErrSessionExpired): // This happens only with --try, which does not rejoin the queue.
		return exitWith(ExitNoCluster, fmt.Errorf("%s: lost contact with the cluster: %w", p.request.Description, err))
	}
	return err
}

// lockDelayError rewords a rejection to say when the lock delay ends. The delay follows a lost lock, or is the remainder of
// --at-least.
func (p *waiter) lockDelayError(rejection sdk.Error, until *time.Time) *sdk.Error {
	rejection.Message = "the lock delay after the previous holder ends " + p.program.Messages.Until(until)
	return &rejection
}

// listenForSignals starts receiving signals. Without a command, the exit of the parent process counts as SIGHUP. stop ends the
// listening. If a SIGINT arrived after the command had succeeded, stop sets *err to a death by SIGINT, so that the calling
// script stops too.
func (t *Request) listenForSignals() (signals <-chan os.Signal, stop func(err *error)) {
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
				if sig == syscall.SIGINT && len(t.Cmd) > 0 && exitCodeOf(*err) == 0 {
					*err = signalStatus(syscall.SIGINT, nil)
				}
			default:
				return
			}
		}
	}
}

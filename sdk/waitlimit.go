package sdk

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/internal/errcode"
)

// waitGrace is how long after the timeout of WithWait the client still waits for the cell's decision.
const waitGrace = 5 * time.Second

// errWaitLimit is the cause of a context that a waitLimit has ended.
var errWaitLimit = errors.New("the cluster has not responded in time")

// waitLimit counts the timeout of WithWait in the client, because the cell's clock stands still in an outage. One limit covers all
// sessions in which a call queues. A nil limit stands for a call without a timeout.
type waitLimit struct {
	wait          time.Duration
	began         time.Time
	isStillQueued atomic.Bool // a working cluster had the call's request in its queue when the wait ended
}

type waitLimitContextKey struct{}

// startLimit returns the limit for a call that starts now, and the context for its wait. extra extends the grace period.
func (w waitTimeout) startLimit(ctx context.Context, extra time.Duration) (context.Context, *waitLimit, context.CancelFunc) {
	if !w.waitSet || w.wait < 0 { // The request reports a negative timeout.
		return ctx, nil, func() {}
	}
	l := &waitLimit{wait: w.wait, began: time.Now()}
	timeout := max(w.wait, w.wait+waitGrace+extra) // The sum may overflow.
	ctx, cancel := context.WithTimeoutCause(context.WithValue(ctx, waitLimitContextKey{}, l), timeout, errWaitLimit)
	return ctx, l, cancel
}

// noteIfStillQueuedLocked tells the limit of the call whose context has ended, if there is one, whether the claim waits behind another
// client. That is known only if the node has been in sync with the cell since the timeout expired.
func (cl *claim) noteIfStillQueuedLocked(ctx context.Context) {
	l, ok := ctx.Value(waitLimitContextKey{}).(*waitLimit)
	c := cl.session.table
	if conn := c.conns.current; ok && conn != nil && cl.call == nil {
		l.isStillQueued.Store(c.cfg.Now()-conn.quorum.confirmedAt < waitGrace)
	}
}

// remaining returns the option for a request that queues again.
func (l *waitLimit) remaining() ClaimOption {
	return WithWait(min(l.wait, max(l.wait-time.Since(l.began), time.Millisecond)))
}

// explain replaces the error of a wait that the limit has ended. Programs take ErrWaitTimedOut for "another client holds the lock", so
// a wait that ends in an outage gets ErrUnavailable.
func (l *waitLimit) explain(waitCtx context.Context, op, name string, err error) error {
	if l == nil || context.Cause(waitCtx) != errWaitLimit || !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	if l.wait > 0 && l.isStillQueued.Load() { // An earlier outage has delayed the cell's own timeout.
		timedOut := &Error{Op: op, Name: name, Code: errcode.WaitTimedOut, Message: fmt.Sprintf("not granted within %v", l.wait)}
		if unconfirmed, ok := errors.AsType[*UnconfirmedError](err); ok {
			unconfirmed.Err = timedOut
			return unconfirmed
		}
		return timedOut
	}
	e := &Error{Op: op, Name: name, Code: errcode.Unavailable, cause: errors.Join(errWaitLimit, err),
		Message: fmt.Sprintf("the timeout of %v has expired without a response from the cluster", l.wait)}
	if unreachable, ok := errors.AsType[*UnreachableError](err); ok {
		e.Message += ": " + unreachable.Error()
	}
	return e
}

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
	wait      time.Duration
	began     time.Time
	wasQueued atomic.Bool // the cell has queued a request of the call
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

// noteQueued tells the limit of the call with this context, if there is one, that the cell has queued the call's request.
func noteQueued(ctx context.Context) {
	if l, ok := ctx.Value(waitLimitContextKey{}).(*waitLimit); ok {
		l.wasQueued.Store(true)
	}
}

// remaining returns the option for a request that queues again.
func (l *waitLimit) remaining() ClaimOption {
	return WithWait(min(l.wait, max(l.wait-time.Since(l.began), time.Millisecond)))
}

// explain replaces the error of a wait that the limit has ended. Programs take ErrWaitTimedOut for "another client holds the lock", so
// a call that was never queued gets ErrUnavailable.
func (l *waitLimit) explain(waitCtx context.Context, op, name string, err error) error {
	if l == nil || context.Cause(waitCtx) != errWaitLimit || !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	e := &Error{Op: op, Name: name, Code: errcode.Unavailable, cause: errors.Join(errWaitLimit, err),
		Message: fmt.Sprintf("the timeout of %v has expired without a response from the cluster", l.wait)}
	if l.wait > 0 && l.wasQueued.Load() {
		e.Code = errcode.WaitTimedOut
	}
	if unreachable, ok := errors.AsType[*UnreachableError](err); ok {
		e.Message += ": " + unreachable.Error()
	}
	return e
}

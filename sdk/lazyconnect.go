package sdk

import (
	"context"
	"errors"

	"github.com/conch-lock/conch/api"
)

// This file implements Config.ConnectOnFirstUse.

// lazyStart is the state of a client that opens its first connection on demand. Guarded by core.mu.
type lazyStart struct {
	pending bool         // the client has not had a connection yet
	attempt *dialAttempt // nil unless the client is connecting
}

// dialAttempt is one attempt to open the first connection. It outlives a caller that cancels, because the node may already have
// received the caller's request, which the client then has to undo.
type dialAttempt struct {
	done chan struct{} // closed when the attempt has ended
	err  error         // valid once done is closed
}

// ensureStarted opens the first connection, unless the client has had a connection before. Its errors are those of Dial.
func (c *connector) ensureStarted(ctx context.Context) error {
	if !c.cfg.ConnectOnFirstUse {
		return nil
	}
	for {
		c.mu.Lock()
		if !c.dialer.lazy.pending || c.closing || ctx.Err() != nil { // The call itself reports the last two cases.
			c.mu.Unlock()
			return nil
		}
		a, own := c.dialer.lazy.attempt, c.dialer.lazy.attempt == nil
		if own {
			a = c.beginAttemptLocked(ctx)
		}
		c.mu.Unlock()
		select {
		case <-a.done:
		case <-ctx.Done():
			if !own || !errors.Is(ctx.Err(), context.DeadlineExceeded) {
				return nil
			}
			<-a.done // The attempt has the same deadline, and its error says why each endpoint failed.
		}
		if own && c.ctx.Err() == nil {
			return a.err
		}
	}
}

// beginAttemptLocked starts to open the first connection, within the deadline of ctx.
func (c *connector) beginAttemptLocked(ctx context.Context) *dialAttempt {
	a := &dialAttempt{done: make(chan struct{})}
	c.dialer.lazy.attempt = a
	dialCtx, cancel := c.ctx, func() {}
	if deadline, ok := ctx.Deadline(); ok {
		dialCtx, cancel = context.WithDeadline(c.ctx, deadline)
	}
	c.wg.Go(func() {
		l, err := c.dialer.dialOnce(dialCtx)
		cancel()
		c.mu.Lock()
		a.err, c.dialer.lazy = err, lazyStart{pending: err != nil}
		c.mu.Unlock()
		close(a.done)
		if err == nil {
			c.run(l)
		}
	})
	return a
}

// offerFirstCallLocked lets the first connection send a call together with its hello. The call must be safe to resend to any node.
func (c *connector) offerFirstCallLocked(ca *call) {
	if d := c.dialer; d.lazy.pending && (d.firstCall == nil || d.firstCall.finished) {
		d.firstCall = ca
	}
}

// takeFirstCall returns the call to send with a hello and its request, or nil. Only one of several racing connections gets the
// call. If another connection wins, the call is resent there like any call whose response was lost.
func (d *dialer) takeFirstCall() (*call, *api.Request) {
	d.mu.Lock()
	defer d.mu.Unlock()
	ca := d.firstCall
	d.firstCall = nil
	if ca == nil || ca.finished || ca.sent {
		return nil, nil
	}
	now := d.cfg.Now()
	ca.sent, ca.maybeApplied, ca.firstSentAt, ca.sentAt = true, true, now, now
	return ca, ca.req
}

// returnFirstCall undoes takeFirstCall after a node has redirected the client without reading the call.
func (d *dialer) returnFirstCall(ca *call) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.lazy.pending { // Otherwise another connection has won, and may have resent the call.
		ca.sent, ca.maybeApplied, d.firstCall = false, false, ca
	}
}

// adoptFirstCallLocked records that the call which was sent with the hello of connection l is in flight there.
func (c *callTable) adoptFirstCallLocked(l *conn) {
	if ca := c.pending[l.FirstRequestID]; ca != nil {
		ca.maybeApplied = false // This is the only attempt so far.
		ca.markSentLocked(l, ca.sentAt)
	}
}

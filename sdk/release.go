package sdk

import (
	"context"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk/internal/convert"
)

// BackgroundRelease makes [Lock.Unlock] and [Leadership.Resign] return as soon as the release is queued. It also
// applies to [Client.Do] and [Client.Lead]. The release is sent immediately, batched with the client's next request
// if that is ready. A loop that acquires and releases locks then waits for one commit per iteration instead of two.
//
// The client retries the release until the cluster acknowledges it, and it takes effect exactly once. To wait for
// the acknowledgement, call Unlock or Resign again, or close the session or client. Until then, other clients may
// still see the lock as held, and so may this client if the release was retried. A failed release is logged.
func BackgroundRelease() ClaimOption { return backgroundOption{} }

type backgroundOption struct{}

func (backgroundOption) lock(o *lockOptions)         { o.background = true }
func (backgroundOption) campaign(o *campaignOptions) { o.background = true }

// pendingRelease tracks a release, a cancellation or the close of a session until the cell has acknowledged it.
type pendingRelease struct {
	done chan struct{}
	err  error // valid once done is closed
}

func newPendingRelease() *pendingRelease { return &pendingRelease{done: make(chan struct{})} }

func (r *pendingRelease) finish(err error) {
	r.err = err
	close(r.done)
}

// Discard is like Unlock or Resign, for a caller that has not used the lock or leadership. The minimum hold time ([AtLeast])
// then has no effect, and the next holder gets this holder's [Predecessor]. Discard is an ordinary release if the holder has set
// a value.
func (g *grant) Discard(ctx context.Context) error {
	reason := ErrReleased
	if g.source.term != 0 {
		reason = ErrResigned
	}
	return g.releaseAndWait(ctx, "discard", reason, g.source.claim.cancelRequest)
}

// releaseAndWait implements Unlock and Resign. It ends the grant in the client immediately, and waits until the cell
// acknowledges the request from build, or ctx is done.
func (g *grant) releaseAndWait(ctx context.Context, op string, reason error, build requestBuilder) error {
	s, c := g.session, g.session.table
	c.mu.Lock()
	_ = g.checkLocked()
	r := g.release
	switch {
	case r != nil:
		c.mu.Unlock()
	case g.err != nil:
		c.mu.Unlock()
		g.confirmAfterLoss(ctx)
		return g.err
	default:
		r = newPendingRelease()
		g.release = r
		g.endLocked(reason)
		ca := g.kind.beginReleaseLocked(op, build, r)
		switch {
		case ca == nil:
			r.finish(nil)
		case g.backgroundRelease:
			s.releaseInBackgroundLocked(ca)
		}
		if ca == nil || g.backgroundRelease {
			c.mu.Unlock()
			return nil
		}
		c.calls.sendAndUnlock(ca)
	}
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
	}
	select {
	case <-r.done:
		return r.err
	default:
	}
	return &waitError{
		op:         op,
		name:       g.Name(),
		contextErr: convert.Cause(ctx),
		reason:     c.conns.disconnectReason(),
		note:       "the request continues in the background",
	}
}

// releaseInBackgroundLocked queues a release for the connection's writer, and logs a failure. The writer yields before it builds a
// message, so the caller's next request can share that message.
func (s *Session) releaseInBackgroundLocked(ca *call) {
	finish := ca.onFinish
	ca.onFinish = func(r *api.Response, err error) {
		finish(r, err)
		if err != nil && s.err == nil {
			s.table.log.Warn("release failed", "name", ca.name, "error", err)
		}
	}
	s.table.calls.enqueueLocked(ca)
}

package sdk

import (
	"context"

	"github.com/conch-lock/conch/api"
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

// release is one request to give a grant back, until the cell has acknowledged it.
type release struct {
	done chan struct{}
	err  error // valid once done is closed
}

func (r *release) finish(err error) {
	r.err = err
	close(r.done)
}

// giveBack ends the grant for its user at once, and returns when the cell has
// acknowledged the release, or ctx ends. Locks mu.
func (g *grant) giveBack(ctx context.Context, op string, reason error) error {
	s, c := g.session, g.session.all
	c.mu.Lock()
	_ = g.check()
	r := g.release
	switch {
	case r != nil:
		c.mu.Unlock()
	case g.err != nil:
		defer c.mu.Unlock()
		return g.err
	default:
		r = &release{done: make(chan struct{})}
		g.release = r
		g.end(reason)
		var ca *call
		switch {
		case g.within != nil:
			if ca = g.within.leave(g, r); ca != nil {
				g.within.turns.advance()
			}
		case g.outer == nil:
			ca = s.newCleanup(op, g.Name(), g.releaseRequest, func(_ *api.Response, err error) { r.finish(err) })
		}
		switch {
		case ca == nil:
			r.finish(nil)
		case g.background:
			s.releaseInBackground(ca)
		}
		if ca == nil || g.background {
			c.mu.Unlock()
			return nil
		}
		c.calls.sendOff(ca)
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
	return &waitError{op: op, name: g.Name(), ctx: causeOf(ctx), reason: c.conns.trouble(), note: "the request continues in the background"}
}

// releaseInBackground leaves a release to the connection's writer, which lets other goroutines run before it makes a frame.
func (s *Session) releaseInBackground(ca *call) {
	finish := ca.finish
	ca.finish = func(r *api.Response, err error) {
		if finish(r, err); err != nil && s.err == nil {
			s.all.log.Warn("release failed", "name", ca.name, "error", err)
		}
	}
	s.all.calls.enqueue(ca)
}

// releaseRequest builds the release of a lock, or the resignation of a leader.
func (g *grant) releaseRequest(seq, acked uint64) *api.Request {
	s := g.session
	if g.term == 0 {
		return s.releaseOf(g.Name(), g.token, false)(seq, acked)
	}
	return &api.Request{Op: &api.Request_Resign{Resign: &api.ResignRequest{
		Cell: s.all.cfg.Cell, Session: uint64(s.id), Sequence: seq, Acked: acked, Name: g.Name(), Token: uint64(g.token),
	}}}
}

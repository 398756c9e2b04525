package sdk

import (
	"context"

	"github.com/conch-lock/conch/api"
)

// requestBuilder makes the request of a command from its sequence number, and the number up to which the client has all
// responses.
type requestBuilder func(seq, acked uint64) *api.Request

// enqueue sends a cleanup in the background.
func (s *Session) enqueue(op, name string, build requestBuilder, finish func(*api.Response, error)) {
	s.all.calls.enqueue(s.newCleanup(op, name, build, finish))
}

// newCleanup makes a command that gives something back, such as a release. The caller must send it. A cleanup never waits at
// the gate, and the session is not closed in the cell before its response. finish, if given, handles that with mu held.
func (s *Session) newCleanup(op, name string, build requestBuilder, finish func(*api.Response, error)) *call {
	ca := &call{op: op, name: shorten(name), kind: repeatable, session: s, build: build, cleanup: true}
	s.cleanups++
	ca.finish = func(resp *api.Response, err error) {
		s.resolve(ca.seq)
		if finish != nil {
			finish(resp, err)
		}
		s.cleanups--
		s.continueClose()
	}
	return ca
}

// command runs a command of the session exactly once and waits for its answer. When
// the answer is lost, the command is repeated by its number. When the context ends
// first, the outcome is unknown, and a command that was sent is not withdrawn. The
// error of check keeps it from being sent. handle, if given, gets the answer first.
// Both run with mu held. Locks mu.
func (s *Session) command(ctx context.Context, op, name string, check func() error, build requestBuilder, handle func(*api.Response, error)) (*api.Response, error) {
	c := s.all
	ca := &call{op: op, name: shorten(name), kind: repeatable, session: s, build: build, req: build(1, 0)}
	if err := c.calls.admit(ctx, ca); err != nil {
		return nil, err
	}
	c.mu.Lock()
	if err := check(); err != nil {
		c.calls.release(ca)
		c.mu.Unlock()
		return nil, err
	}
	answers := make(chan answer, 1)
	ca.finish = func(resp *api.Response, err error) {
		s.resolve(ca.seq)
		if handle != nil {
			handle(resp, err)
		}
		answers <- answer{resp, err}
	}
	c.calls.sendOff(ca)
	return c.calls.await(ctx, ca, answers, func(err *waitError) {
		if err.unknown = ca.sent; !ca.sent {
			c.calls.complete(ca, nil, err)
		}
	})
}

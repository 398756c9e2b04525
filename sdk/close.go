package sdk

import (
	"context"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
)

// An orderly close has these steps:
//
//  1. Claims that their callers have not received are withdrawn, and idle cached locks are released.
//  2. The session ends for its user, which cancels the contexts of its locks. Keep-alives stop.
//  3. Each function of Do or Lead that returns has its lock released.
//  4. When all functions have returned and the cell has acknowledged steps 1 and 3, the session is closed in the cell.
//
// If step 4 does not come in time, the session expires after its TTL.

// closeGrace is how long Close waits for running functions, and for the cell to acknowledge the end of the client's sessions.
const closeGrace = time.Second

// Close closes the client and its sessions, which releases their locks, including idle cached locks. Pending calls
// fail with ErrClosed. Close waits for at most a second, and the client's goroutines have exited when it returns.
//
// Close cancels the contexts of running [Client.Do] and [Client.Lead] functions. If such a function returns within
// that second, its lock or leadership is released. Otherwise its lock stays held until Config.SessionTTL expires.
// Close may be called from inside such a function.
func (c *Client) Close() error {
	c.mu.Lock()
	if c.closing {
		c.mu.Unlock()
		c.wg.Wait()
		return nil
	}
	c.closing = true
	for _, s := range c.sessions.inOrder() {
		s.shut()
	}
	var closing []*Session
	for _, ca := range c.calls.open {
		if ca.req.GetCloseSession() != nil && c.conns.current != nil {
			closing = append(closing, ca.session)
		}
	}
	c.mu.Unlock()

	if !awaitClosed(closing, closeGrace/2) {
		// On a slow connection, waiting for the responses to the cleanups would leave no time to close the sessions.
		c.mu.Lock()
		for _, s := range closing {
			s.urgent = true
			s.continueClose()
		}
		c.mu.Unlock()
		awaitClosed(closing, closeGrace/2)
	}

	c.mu.Lock()
	for _, s := range c.sessions.inOrder() { // opened in the meantime
		s.lose(ErrSessionClosed)
	}
	for _, ca := range c.calls.inOrder() {
		code := CodeUnavailable
		if ca.kind == once && ca.on != nil {
			code = CodeUnknownOutcome
		}
		c.calls.complete(ca, nil, &Error{Op: ca.op, Name: ca.name, Code: code, Definite: code == CodeUnavailable && !ca.sent, cause: ErrClosed})
	}
	for w := range c.watches.all {
		w.fail(ErrClosed)
	}
	c.mu.Unlock()
	c.cancel()
	c.wg.Wait()
	return nil
}

// Close ends the session and releases its locks. The caller must treat the session as ended immediately. Close
// returns when the cluster acknowledges the request. If ctx is done first, the request continues in the background
// until the session would have expired, and calling Close again resumes the wait. Closing a session that has
// already ended is not an error.
//
// While [Client.Do] or [Client.Lead] functions run under the session's locks, the cluster keeps the session until
// they return or its TTL expires. Close waits for them for at most a second.
func (s *Session) Close(ctx context.Context) error {
	c := s.all
	c.mu.Lock()
	s.shut()
	lost, closed := s.err != ErrSessionClosed, s.closed
	c.mu.Unlock()
	if lost {
		return nil
	}
	grace := time.NewTimer(closeGrace)
	defer grace.Stop()
	for {
		select {
		case <-closed:
			return s.closeErr
		case <-grace.C:
			if s.runsFunctions() {
				return nil
			}
		case <-ctx.Done():
			return &waitError{op: "close session", name: s.id.String(), ctx: causeOf(ctx), reason: c.conns.trouble(), note: "the request continues in the background"}
		}
	}
}

// awaitClosed reports whether the cell acknowledges the end of all the sessions within the timeout. Not with mu held.
func awaitClosed(sessions []*Session, timeout time.Duration) bool {
	over := time.After(timeout)
	for _, s := range sessions {
		select {
		case <-s.closed:
		case <-over:
			return false
		}
	}
	return true
}

// shut begins an orderly close.
func (s *Session) shut() {
	if s.err != nil {
		return
	}
	// A claim that ended with its session would erase its predecessor's value and impose its own lock delay. The newest claim
	// goes first, so that withdrawing one does not grant the next.
	for _, cl := range slices.Backward(s.claims.inOrder()) {
		if !cl.received {
			cl.cancel(ErrSessionClosed)
		}
	}
	s.keeps.recallAll()
	if s.err == nil { // or its deadline has passed
		s.lose(ErrSessionClosed)
		s.closeInCell()
	}
}

// closeInCell asks the cell to end the session, in the background, until it would have ended by itself. The request waits
// while the session is busy.
func (s *Session) closeInCell() {
	s.closed = make(chan struct{})
	if l := s.all.conns.current; l != nil && s.on != l {
		s.attach(l)
	}
	s.closing = &call{
		op: "close session", name: s.id.String(), kind: repeatable, session: s, until: s.all.cfg.Now() + 2*s.ttl,
		req: &api.Request{Op: &api.Request_CloseSession{CloseSession: &api.CloseSessionRequest{Cell: s.all.cfg.Cell, Session: uint64(s.id)}}},
		finish: func(_ *api.Response, err error) {
			if e, ok := err.(*Error); ok && e.Code == CodeSessionNotFound {
				err = nil // over: by an earlier copy of this request, or by itself
			}
			s.closeErr = err
			close(s.closed)
		},
	}
	s.all.calls.enqueue(s.closing)
}

// busy reports whether the end of the session in the cell has to wait: it would hand over the lock of a function that still
// runs, or end a lock as lost whose release is under way.
func (s *Session) busy() bool { return s.functions > 0 || s.cleanups > 0 && !s.urgent }

// continueClose sends the request that closes the session, if it was waiting and need not any longer.
func (s *Session) continueClose() {
	if s.closing != nil && !s.closing.over {
		s.all.calls.send(s.closing)
	}
}

// beginFunction notes a call of Do or Lead that may run a function under a lock of the session. entered is the lock that
// the call has entered with Reentrant, or nil. Locks mu.
func (s *Session) beginFunction(entered *Lock) {
	s.all.mu.Lock()
	defer s.all.mu.Unlock()
	if s.functions++; entered != nil {
		entered.root().innerFunctions++
	}
}

// endFunction notes the end of that call. Locks mu.
func (s *Session) endFunction() {
	s.all.mu.Lock()
	defer s.all.mu.Unlock()
	s.functions--
	s.continueClose()
}

// runsFunctions reports whether such a call has not ended. Locks mu.
func (s *Session) runsFunctions() bool {
	s.all.mu.Lock()
	defer s.all.mu.Unlock()
	return s.functions > 0
}

// functionReturned notes that the function of a grant has returned. If an orderly close has ended the grant of a function, it
// is released when the functions that have entered it have returned, too. Locks mu.
func (g *grant) functionReturned() {
	s := g.session
	s.all.mu.Lock()
	defer s.all.mu.Unlock()
	if g.outer == nil {
		g.returned = true
	} else {
		g = g.root()
		g.innerFunctions--
	}
	if g.err != ErrSessionClosed || !g.returned || g.innerFunctions > 0 || s.closing == nil || s.closing.over {
		return
	}
	var ca *call
	switch b := g.within; {
	case b == nil:
		ca = s.newCleanup("release", g.Name(), g.releaseRequest, nil)
	case b.stopped(g, false):
		ca = b.release(nil)
	default: // other readers still use the cached lock
		return
	}
	ca.until = s.closing.until
	s.all.calls.enqueue(ca)
}

package sim

import (
	"fmt"
	"time"

	"github.com/conch-lock/conch/chaos/sim/invariants"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// sessionChecker checks that a request opens at most one session, and passes the start, keep-alives and expiry of each session
// to lifetimeCheck. It is not in package invariants because it needs the clocks of the simulated clients. It must precede
// WaitChecker and AuthChecker.
type sessionChecker struct {
	w         *world
	lifetimes *lifetimeCheck
	waits     *invariants.WaitChecker
}

// openRequest is a client's request to open a session.
type openRequest struct {
	client *client
	safe   time.Duration // the client's deadline, by its own clock
	// dated is the session that a request with a creation time has opened, or 0.
	dated sessions.ID
}

// Check implements [invariants.Checker]. Violations of a session's lifetime are reported directly, because they belong to other
// properties.
func (c *sessionChecker) Check(e *invariants.AppliedEntry) error {
	for _, event := range e.Output.Events {
		switch {
		case event.Kind != machine.SessionOver || event.Why == locks.NotEnded:
		case !e.ReportsDeath(event.Session):
			if event.Why == locks.Expired {
				c.checkExpiry(event.Session)
			}
		case event.Why != locks.Expired:
			return fmt.Errorf("the death of session %d was reported, and the session ended as %v", event.Session, event.Why)
		default:
			c.w.cover(deathReported)
		}
	}
	for _, r := range e.Responses {
		o, ok := r.Op.(*machine.OpenSession)
		if !ok {
			continue
		}
		if err := c.checkOpenedOnce(o, r.Reply); err != nil {
			return err
		}
		if r.Reply.Code == machine.OK {
			c.recordSession(o, r.Reply.Session)
		}
	}
	for _, event := range e.Output.Events {
		if s := c.lifetimes.sessions[event.Session]; s != nil && event.Kind == machine.Alive {
			c.lifetimes.recordKeepAlive(event.Session, s.client.safeDeadline(event.Session, event.Number), c.w.now)
		}
	}
	return nil
}

// checkOpenedOnce checks that the requests with a creation time open at most one session for their nonce.
func (c *sessionChecker) checkOpenedOnce(o *machine.OpenSession, p machine.Reply) error {
	request := c.w.witness.byNonce[o.Nonce]
	switch {
	case o.CreatedMillis == 0 || request == nil:
	case p.Code == machine.SessionNotFound && request.dated != 0:
		c.w.cover(reopeningRejected)
	case p.Code != machine.OK || c.lifetimes.sessions[p.Session] != nil:
	case request.dated != 0:
		return fmt.Errorf("the request that opened session %d has opened session %d too", request.dated, p.Session)
	default:
		request.dated = p.Session
	}
	return nil
}

// recordSession associates a new session with the client that chose its nonce.
func (c *sessionChecker) recordSession(o *machine.OpenSession, id sessions.ID) {
	if c.lifetimes.sessions[id] != nil {
		return
	}
	request := c.w.witness.byNonce[o.Nonce]
	if request == nil {
		c.w.fail(Harness, "session %d was opened with a nonce that no client drew", id)
		return
	}
	c.lifetimes.sessions[id] = &sessionLifetime{
		client: request.client,
		safe:   request.safe,
		ttl:    time.Duration(o.TTL) * time.Millisecond,
		heard:  c.w.now,
	}
}

// checkExpiry checks that a session expired neither too early nor too late.
func (c *sessionChecker) checkExpiry(id sessions.ID) {
	w, s := c.w, c.lifetimes.sessions[id]
	if s == nil {
		return
	}
	w.cover(sessionExpired)
	if len(c.waits.WaitingClaims(id)) > 0 {
		w.cover(expiredWaiting)
	}
	if s.client.isReleasing(id) {
		w.cover(expiredReleasing)
	}
	w.check(NeverEarly, c.lifetimes.checkNotEarly(id, s.client.clock.localTime(w.now)))
	if w.healed != 0 {
		since := max(w.healed, w.witness.stable) + w.settings.electionTimeout()
		w.check(EventualExpiry, c.lifetimes.checkNotLate(id, w.now, since, w.settings.electionTimeout(), w.currentLeader() != nil))
	}
}

// lifetimeCheck checks that no session expires before its client's own deadline, or long after its TTL.
type lifetimeCheck struct {
	sessions map[sessions.ID]*sessionLifetime
}

type sessionLifetime struct {
	client *client
	safe   time.Duration // the client's own deadline, by its clock
	ttl    time.Duration
	heard  time.Duration // true time when it was heard last
}

// expirySlack is how much too early a session may end because of rounding.
const expirySlack = 5 * time.Millisecond

// identityOf returns the identity of a session's client, or "" if the session is unknown.
func (c *lifetimeCheck) identityOf(id sessions.ID) string {
	if s := c.sessions[id]; s != nil {
		return s.client.identity()
	}
	return ""
}

// recordKeepAlive notes a keep-alive that was applied.
func (c *lifetimeCheck) recordKeepAlive(id sessions.ID, safe, now time.Duration) {
	if s := c.sessions[id]; s != nil {
		s.safe, s.heard = max(s.safe, safe), max(s.heard, now)
	}
}

// recordAck notes the deadline of a client whose keep-alive was acknowledged.
func (c *lifetimeCheck) recordAck(id sessions.ID, safe time.Duration) {
	if s := c.sessions[id]; s != nil {
		s.safe = max(s.safe, safe)
	}
}

// checkNotEarly checks a session's expiry against its client's deadline. local is the reading of the client's clock.
func (c *lifetimeCheck) checkNotEarly(id sessions.ID, local time.Duration) error {
	s := c.sessions[id]
	if s == nil {
		return fmt.Errorf("session %d expired and was never opened", id)
	}
	if early := s.safe - local; early > expirySlack {
		return fmt.Errorf("session %d expired %v before its client's own safe deadline", id, early)
	}
	return nil
}

// checkNotLate checks that a session did not expire too late. since is when the cell could start counting the TTL, and led reports
// whether the cell has a leader. Without a leader, the entry of an earlier leader may have had to wait for another election.
func (c *lifetimeCheck) checkNotLate(id sessions.ID, now, since, election time.Duration, led bool) error {
	s := c.sessions[id]
	if s == nil {
		return nil
	}
	most := time.Duration(float64(s.ttl)/(1-maxSkew)) + 2*election + time.Second
	if !led {
		most += 2*election + time.Second
	}
	if late := now - max(s.heard, since); late > most {
		return fmt.Errorf("session %d with a TTL of %v expired %v after it was heard last, at most %v are allowed", id, s.ttl, late, most)
	}
	return nil
}

package sdk

import (
	"time"

	"github.com/conch-lock/conch/api"
)

// dispatcher implements connListener. It passes the events of the transport layer to the sessions and watches that they concern.
type dispatcher struct {
	sessions *sessionTable
	watches  *watchTable
}

func (d *dispatcher) handleConnectedLocked(l *conn, now time.Duration) {
	d.sessions.attachAllLocked(l, now)
}

func (d *dispatcher) handleResentLocked() { d.watches.startAllLocked() }

func (d *dispatcher) handleDetachedLocked() { d.watches.handleDisconnectLocked() }

func (d *dispatcher) handleOutageLocked(now time.Duration) { d.sessions.updateStatesLocked(now) }

func (d *dispatcher) handleAuthFailure() { d.watches.failOnAuthError() }

func (d *dispatcher) handleEventLocked(l *conn, r *api.Response, now time.Duration) {
	switch {
	case r.GetClaim() != nil:
		// Ignore the event until the session is attached, because the AttachSession response has the same information.
		if s := d.sessions.byID[SessionID(r.GetClaim().GetSession())]; s != nil && s.attachedConn == l {
			s.claims.handleEventLocked(r.GetClaim())
		}
	case r.GetContention() != nil:
		if s := d.sessions.byID[SessionID(r.GetContention().GetSession())]; s != nil && s.attachedConn == l {
			s.claims.handleContentionLocked(r.GetContention())
		}
	case r.GetSessionEnded() != nil:
		// Without a reason, the event answers a keep-alive. A pending AttachSession gets the same answer, with a more precise error.
		e := r.GetSessionEnded()
		if s := d.sessions.byID[SessionID(e.GetSession())]; s != nil && (s.attachedConn == l || e.GetReason() != api.EndReason_END_NONE) {
			s.markLostLocked(sessionEndedError(s, e))
		}
	case r.GetLeader() != nil:
		// A keep-alive may have been lost with the old leader.
		for _, s := range d.sessions.sortedLocked() {
			s.keepAlives.resendIfUnackedLocked(now)
		}
	}
}

func (d *dispatcher) handleResponseLocked(r *api.Response, now time.Duration) bool {
	w := d.watches.byRequestID[r.GetId()]
	if w == nil {
		return false
	}
	w.receiveLocked(r, now)
	return true
}

func (d *dispatcher) handleKeepAliveAckLocked(l *conn, ack *api.KeepAlive, now time.Duration) (sentAt time.Duration, ok bool) {
	s := d.sessions.byID[SessionID(ack.GetSession())]
	if s == nil {
		return 0, false
	}
	if s.attachedConn != l {
		if l == d.sessions.conns.current && !s.isCellReplacedLocked() {
			s.keepAlives.earlyAck = max(s.keepAlives.earlyAck, ack.GetNumber())
		}
		return 0, false
	}
	s.handleKeepAliveAckLocked(ack.GetNumber(), now)
	return s.keepAlives.leaseStart, s.keepAlives.ackedAt == now
}

func (d *dispatcher) awaitsEventsLocked() bool {
	return len(d.sessions.byID) > 0 || len(d.watches.all) > 0
}

func (d *dispatcher) needsFailoverLocked(l *conn) bool { return d.sessions.needsFailoverLocked(l) }

func (d *dispatcher) renewEarlyLocked(l *conn, now time.Duration) {
	for _, s := range d.sessions.byID {
		if b := &s.keepAlives; s.attachedConn == l && !b.queued && now-b.leaseStart > s.ttl/20 {
			b.enqueueLocked(l, now)
		}
	}
}

func (d *dispatcher) maxAttemptDelayLocked(now time.Duration) time.Duration {
	delay := never
	for _, s := range d.sessions.byID {
		untilHalfTTL := s.keepAlives.leaseStart + s.ttl/2 - now
		delay = min(delay, s.ttl/staggerTTLDivisor, max(untilHalfTTL, urgentAttemptDelay))
	}
	return delay
}

func (d *dispatcher) hasSessionsLocked() bool { return len(d.sessions.byID) > 0 }

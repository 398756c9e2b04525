package sdk

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
)

// keepAliveState schedules the keep-alives of one session, and tracks their acknowledgements.
type keepAliveState struct {
	session      *Session
	sessionIndex uint64          // how many sessions the client opened before this one; selects the send slot
	lastNumber   uint64          // number of the most recent keep-alive
	unacked      []sentKeepAlive // oldest first

	leaseStart    time.Duration // send time of the newest acknowledged keep-alive; the session's deadline counts from here
	ackedAt       time.Duration // when the last acknowledgement arrived
	nextAt        time.Duration // when the next keep-alive is due
	queued        bool          // a keep-alive is in the connection's send queue
	queuedAt      time.Duration
	established   chan struct{} // closed once the cell has acknowledged the new session soon enough for the client to rely on it
	isEstablished bool
}

type sentKeepAlive struct {
	number uint64
	sentAt time.Duration
}

// scheduleFirst returns when the first keep-alive is due. The request that opened the session counts as a keep-alive, unless its
// response took too long.
func (b *keepAliveState) scheduleFirst(now time.Duration) time.Duration {
	b.nextAt = now
	if now-b.leaseStart < b.session.safeTTL/2 {
		b.isEstablished = true
		close(b.established)
		b.nextAt = b.nextSendTime(b.leaseStart)
	}
	return b.nextAt
}

// nextSendTime returns when to send the next keep-alive, given the send time of the last acknowledged one. The result is in the
// session's time slot, at most a third of the TTL later. Sessions in one slot share a message, and a client with few sessions
// has one slot. Slots also spread the keep-alives out again after a pause has bunched them up.
func (b *keepAliveState) nextSendTime(sent time.Duration) time.Duration {
	all, interval := b.session.table, b.session.ttl/keepAlivesPerTTL
	slots := uint64(1)
	for slots < maxKeepAliveSlots && 2*slots*minSessionsPerSlot <= uint64(len(all.byID)) {
		slots *= 2 // Doubling lets half of the sessions keep their slots.
	}
	origin := all.startedAt - time.Duration(all.startedWall.UnixNano())%(interval/keepAliveGridSteps)
	phase := origin + interval/time.Duration(slots)*time.Duration(b.sessionIndex%slots)
	return (sent + interval - phase).Truncate(interval) + phase
}

// enqueue adds a keep-alive for the session to the next message on connection l.
func (b *keepAliveState) enqueue(l *conn, now time.Duration) {
	b.queued, b.queuedAt = true, now
	l.queueKeepAlive(b.session)
}

// resendIfUnacked schedules a keep-alive immediately if an earlier one is still unacknowledged.
func (b *keepAliveState) resendIfUnacked(now time.Duration) {
	if len(b.unacked) > 0 && b.nextAt > now {
		b.nextAt = now
		b.session.wakeBy(now)
	}
}

// nextMessage returns a new keep-alive, and records now as its send time.
func (b *keepAliveState) nextMessage(now time.Duration) *api.KeepAlive {
	b.queued = false
	b.lastNumber++
	if len(b.unacked) == maxUnackedKeepAlives {
		b.unacked = append(b.unacked[:0], b.unacked[1:]...)
	}
	b.unacked = append(b.unacked, sentKeepAlive{b.lastNumber, now})
	b.nextAt = now + b.session.ttl/keepAlivesPerTTL/2
	b.session.wakeBy(b.nextAt)
	return &api.KeepAlive{Session: uint64(b.session.id), Number: b.lastNumber}
}

// acknowledge records that the cell has received the keep-alives up to number. The session's deadline then counts from the send
// time of the last of them.
func (b *keepAliveState) acknowledge(number uint64, now time.Duration) {
	known := 0
	for known < len(b.unacked) && b.unacked[known].number <= number {
		known++
	}
	if known == 0 {
		return // The acknowledgement is a duplicate, or its keep-alive was dropped from unacked.
	}
	sentAt := b.unacked[known-1].sentAt
	b.unacked = append(b.unacked[:0], b.unacked[known:]...)
	b.leaseStart, b.ackedAt = max(b.leaseStart, sentAt), now
	if !b.isEstablished && now-b.leaseStart < b.session.safeTTL {
		b.isEstablished = true
		close(b.established)
	}
	if len(b.unacked) == 0 {
		b.nextAt = b.nextSendTime(sentAt)
		b.session.wakeBy(b.nextAt)
	}
}

// check reads the clock, and returns why the session has ended, or nil if it is still valid.
func (s *Session) check() error {
	s.updateState(s.table.cfg.Now())
	return s.err
}

// updateState moves the session to Healthy, Jeopardy or Lost, based on its deadlines and its connection.
func (s *Session) updateState(now time.Duration) {
	if s.err != nil || !s.keepAlives.isEstablished {
		return
	}
	quiet := now - s.keepAlives.leaseStart
	switch {
	case now >= s.stallDeadline():
		s.endStalled()
	case quiet >= s.safeTTL:
		why := ""
		if err := s.table.conns.dialer.authErrorLocked(); err != nil {
			why = fmt.Sprintf(". The cluster rejects the client: %v", err)
		}
		s.markLost(&Error{Op: "session", Name: s.id.String(), Code: CodeSessionOver, cause: ErrSessionExpired,
			Message: fmt.Sprintf("no response from the cluster for %v (TTL %v)%s", quiet.Round(time.Millisecond), s.ttl, why)})
		// The cell may still have the session, for example after an outage that stopped the cell's clock. Close the session
		// there too, or it would keep its locks.
		s.closeInCell()
	case s.table.conns.current == nil || quiet > s.safeTTL/2:
		s.setState(Jeopardy)
	case s.attachedConn == s.table.conns.current:
		s.setState(Healthy)
	}
}

// handleTimers updates the session's state, and sends a keep-alive if one is due. It returns when to call it again;
// [Session.wakeBy] can bring that time forward.
func (s *Session) handleTimers(now time.Duration) time.Duration {
	s.updateState(now)
	if s.err != nil {
		return never
	}
	b, next := &s.keepAlives, min(s.claims.expireGrants(now), s.cache.releaseExpired(now), s.stallDeadline())
	if b.isEstablished {
		next = min(next, b.leaseStart+s.safeTTL)
	}
	l := s.table.conns.current
	if l == nil {
		return next
	}
	attached := s.attachedConn == l
	if attached && now >= b.nextAt && !b.queued {
		b.enqueue(l, now)
	}
	if half := b.leaseStart + s.safeTTL/2 + 1; now < half {
		next = min(next, half)
	}
	if attached && !b.queued {
		next = min(next, b.nextAt)
	}
	if s.state == Jeopardy {
		next = min(next, now+clockPollInterval) // The client may discover another node meanwhile.
	}
	if failoverAt, ok := s.failoverTime(l); ok && now < failoverAt {
		next = min(next, failoverAt)
	} else if ok {
		l.markSuspect()
	}
	return next
}

// failoverTime returns when to try another node because the node of l does not acknowledge the session's keep-alives, and may be
// partitioned. ok is false if there is no reason to switch, or no other node.
func (s *Session) failoverTime(l *conn) (from time.Duration, ok bool) {
	if s.err != nil || s.state != Jeopardy || !s.table.conns.dialer.hasOtherEndpoints(l.Endpoint) {
		return 0, false
	}
	b := &s.keepAlives
	switch {
	case s.attachedConn != l: // The AttachSession response has not arrived.
		from = l.adoptedAt
	case len(b.unacked) > 0:
		from = b.unacked[0].sentAt
	case b.queued: // The keep-alive is stuck in the send queue.
		from = b.queuedAt
	default:
		return 0, false
	}
	// Late acknowledgements postpone the failover, but only until just enough time is left to try another node.
	wait := s.ttl / failoverTTLDivisor
	return max(l.adoptedAt+wait, min(max(from, b.ackedAt)+wait, b.leaseStart+s.safeTTL*3/4)), true
}

// handleKeepAliveAck handles the acknowledgement of a keep-alive. An acknowledgement after the deadline does not revive the
// session.
func (s *Session) handleKeepAliveAck(number uint64, now time.Duration) {
	s.updateState(now)
	if s.err == nil {
		s.keepAlives.acknowledge(number, now)
		s.updateState(now)
	}
}

// attach binds the session to a new connection, and the cell responds with the session's claims. Until then, the session sends
// no other request on the connection and ignores acknowledgements, because the cell may have been replaced by another cell that
// has a different session with the same ID.
func (s *Session) attach(l *conn) {
	ca := &call{
		op: "attach session", name: s.id.String(), policy: connScoped, session: s,
		req: &api.Request{Op: &api.Request_AttachSession{AttachSession: &api.AttachSessionRequest{
			Cell: s.table.cfg.Cell, Session: uint64(s.id), Nonce: s.nonce,
		}}},
	}
	ca.onFinish = func(resp *api.Response, err error) {
		switch {
		case err != nil && (err == s.err || errors.Is(err, ErrSessionNotFound)):
			s.failCalls(err) // The session has already ended.
			return
		case err == nil && s.err == nil:
			s.claims.reconcile(resp.GetAttachSession())
		case err != nil && s.err == nil:
			s.table.log.Warn("cannot list the session's lock requests after a reconnect; checking each request separately instead", "session", uint64(s.id), "error", err)
			defer s.claims.verifyGrants()
		}
		s.handleAttached(l)
	}
	s.table.calls.enqueue(ca)
}

// attaching reports whether an AttachSession request is pending.
func (s *Session) attaching() bool {
	for _, ca := range s.calls {
		if ca.req.GetAttachSession() != nil {
			return true
		}
	}
	return false
}

// handleAttached resumes the session's keep-alives and requests once the cell has confirmed the session on connection l.
func (s *Session) handleAttached(l *conn) {
	s.attachedConn = l
	if s.err == nil {
		now := s.table.cfg.Now()
		s.keepAlives.enqueue(l, now)
		s.updateState(now)
		s.wakeBy(now)
	}
	for _, id := range slices.Sorted(maps.Keys(s.calls)) {
		if ca := s.calls[id]; ca != nil && !ca.retryScheduled {
			s.table.calls.send(ca)
		}
	}
	s.cache.recallAll()
	s.claims.resend()
	s.claims.rewatchContention()
}

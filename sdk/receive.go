package sdk

import (
	"errors"
	"fmt"
	"time"

	"github.com/conch-lock/conch/api"
)

// errUnacknowledged is why a client leaves a node that it is connected to.
var errUnacknowledged = errors.New("the node did not acknowledge keep-alives")

// Receive hands a message of the server to the calls, watches and sessions that it
// is for. Locks mu.
func (l *conn) Receive(frames *api.ServerFrames) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.cfg.Now()
	if l.conns.current != l { // the server repeats everything else on the new connection
		for _, r := range frames.GetResponses() {
			l.alive(r.GetAlive(), now)
		}
		return
	}
	l.heardAt = now
	for _, r := range frames.GetResponses() {
		if r.GetId() == 0 {
			l.event(r, now)
			continue
		}
		if r.GetId() == l.quorum.probeID {
			l.receiveProbe(r, now)
			continue
		}
		if w := l.conns.watches.placed[r.GetId()]; w != nil {
			w.receive(r, now)
			continue
		}
		ca := l.conns.calls.open[r.GetId()]
		if ca == nil || ca.on != l {
			continue // the call was given up, or was not sent on this connection
		}
		if r.GetError() != nil {
			l.hintFromError(r.GetError())
			l.conns.calls.refused(l, ca, r.GetError())
			continue
		}
		if ca.kind != perConn {
			l.refusedSince = 0
		}
		l.conns.calls.complete(ca, r, nil)
	}
}

// event handles a message that answers no request.
func (l *conn) event(r *api.Response, now time.Duration) {
	sessions := l.conns.sessions
	switch {
	case r.GetAlive() != nil:
		l.refusedSince = 0
		l.alive(r.GetAlive(), now)
	case r.GetClaim() != nil:
		// Before the session is attached here: the answer to the attachment has the same.
		if s := sessions.byID[SessionID(r.GetClaim().GetSession())]; s != nil && s.on == l {
			s.claims.event(r.GetClaim())
		}
	case r.GetContention() != nil:
		if s := sessions.byID[SessionID(r.GetContention().GetSession())]; s != nil && s.on == l {
			s.claims.contended(r.GetContention())
		}
	case r.GetSessionEnded() != nil:
		if s := sessions.byID[SessionID(r.GetSessionEnded().GetSession())]; s != nil {
			s.lose(endedBy(s, r.GetSessionEnded()))
		}
	case r.GetLeader() != nil:
		l.conns.hint(l, r.GetLeader())
		// A keep-alive may have been lost with the old leader.
		for _, s := range sessions.inOrder() {
			s.beats.hurry(now)
		}
	case r.GetError() != nil:
		l.log.Warn("server reported an error", "endpoint", l.Endpoint, "error", fromWire("stream", "", r.GetError()))
	}
}

// alive handles acknowledgements of keep-alives.
func (l *conn) alive(r *api.Alive, now time.Duration) {
	for _, a := range r.GetSessions() {
		s := l.conns.sessions.byID[SessionID(a.GetSession())]
		if s == nil || s.on != l {
			continue
		}
		s.alive(a.GetNumber(), now)
		if s.beats.ackedAt != now {
			continue
		}
		l.ackedAt = now
		if l.conns.current == l {
			l.confirmQuorum(s.beats.acked)
		}
		signal(l.proven)
	}
}

// hintFromError follows the leader's address in a refusal.
func (l *conn) hintFromError(e *api.Error) {
	if e.GetLeaderEndpoint() != "" && e.GetLeaderEndpoint() != l.leader.GetEndpoint() {
		l.conns.hint(l, &api.LeaderHint{Endpoint: e.GetLeaderEndpoint()})
	}
}

// suspect has another node tried, because this one acknowledges no keep-alives or fails
// the quorum check. The connection goes on meanwhile: the node may only be slow.
func (l *conn) suspect() {
	if l.suspectSince != 0 {
		return
	}
	l.suspectSince = l.cfg.Now()
	if l.endMove != nil {
		l.endMove()
	}
	l.suspects <- struct{}{}
}

// inTrouble notes that the node cannot serve. When it has answered nothing else for
// the silence timeout, the keeper gives up the connection.
func (l *conn) inTrouble(err error) {
	l.refusal = err
	if l.refusedSince == 0 {
		l.refusedSince = l.cfg.Now()
		l.wakeBy(l.refusedSince + l.cfg.SilenceTimeout)
	}
}

// listen gives the connection up when its node refuses everything, is silent, or has
// lost a request, and checks that the node has a quorum. It returns when to look again.
func (l *conn) listen(now time.Duration) time.Duration {
	next := l.checkQuorum(now)
	if now-l.searchedAt >= look && l.inFlight > 0 {
		l.searchedAt = now
		if ca := l.conns.calls.overdue(l, now); ca != nil {
			l.Fail(fmt.Errorf("no response to %s %q for %v", ca.op, ca.name, now-ca.sentAt))
			return never
		}
	}
	if l.refusedSince != 0 && l.conns.dialer.hasOthers(l.Endpoint) {
		deadline := l.refusedSince + l.cfg.SilenceTimeout
		if now >= deadline {
			l.Fail(fmt.Errorf("the node has rejected all requests for %v: %w", now-l.refusedSince, l.refusal))
			return never
		}
		return min(next, deadline, l.probe(now))
	}
	return min(next, l.probe(now))
}

// probe pings a silent node, and gives the connection up when that is not answered.
func (l *conn) probe(now time.Duration) time.Duration {
	silence := l.cfg.SilenceTimeout
	if l.pingedAt != 0 {
		if l.heardAt >= l.pingedAt {
			l.pingedAt = 0
		} else if deadline := l.pingedAt + silence*2/3; now >= deadline {
			l.Fail(fmt.Errorf("no message from the node for %v", (now - l.heardAt).Round(time.Millisecond)))
			return never
		} else {
			return deadline
		}
	}
	if l.inFlight == 0 {
		return never // an idle connection that carries events has its quorum probes
	}
	if due := max(l.heardAt, l.waitingSince) + silence/3; now < due {
		return due
	}
	l.ping(now)
	return now + silence*2/3
}

// ping cancels a watch that does not exist. Any node answers that at once, without a leader, a permission or a quota.
func (l *conn) ping(now time.Duration) {
	l.pingedAt = now
	l.conns.calls.enqueue(&call{
		op: "ping", kind: perConn, finish: func(*api.Response, error) {},
		req: &api.Request{Op: &api.Request_CancelWatch{CancelWatch: &api.CancelWatchRequest{}}},
	})
}

package sdk

import (
	"errors"
	"fmt"
	"time"

	"github.com/conch-lock/conch/api"
)

// errUnacknowledged is the reason for leaving a reachable node that does not acknowledge keep-alives.
var errUnacknowledged = errors.New("the node did not acknowledge keep-alives")

// Receive dispatches a message from the server to the calls, watches and sessions that it concerns.
func (l *conn) Receive(frames *api.ServerFrames) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.cfg.Now()
	if l.conns.current != l {
		for _, r := range frames.GetResponses() {
			l.receiveUnusedLocked(r, now)
		}
		return
	}
	l.lastReceivedAt = now
	for _, r := range frames.GetResponses() {
		if r.GetId() == 0 {
			l.handleEventLocked(r, now)
			continue
		}
		if r.GetId() == l.quorum.probeID {
			l.receiveProbeLocked(r, now)
			continue
		}
		if l.conns.listener.handleResponseLocked(r, now) {
			continue
		}
		ca := l.conns.calls.pending[r.GetId()]
		if ca == nil || ca.conn != l {
			continue // The call was abandoned, or was not sent on this connection.
		}
		if r.GetError() != nil {
			l.hintFromErrorLocked(r.GetError())
			l.conns.calls.handleRejectionLocked(l, ca, r.GetError())
			continue
		}
		if ca.policy != connScoped {
			l.servedAt = now
			l.recordLatencyLocked(now - ca.sentAt)
		}
		l.conns.calls.completeLocked(ca, r, nil)
	}
}

// handleEventLocked handles a server message that is not the response to a request.
func (l *conn) handleEventLocked(r *api.Response, now time.Duration) {
	switch {
	case r.GetAlive() != nil:
		l.handleKeepAliveAcksLocked(r.GetAlive(), now)
	case r.GetLeader() != nil:
		l.conns.recordLeaderHintLocked(l, r.GetLeader())
		l.conns.listener.handleEventLocked(l, r, now)
	case r.GetError() != nil:
		l.log.Warn("server reported an error", "endpoint", l.Endpoint, "error", errorFromWire("stream", "", r.GetError()))
	default:
		l.conns.listener.handleEventLocked(l, r, now)
	}
}

// handleKeepAliveAcksLocked passes keep-alive acknowledgements to their sessions. An acknowledgement also confirms that the node has a
// quorum.
func (l *conn) handleKeepAliveAcksLocked(r *api.Alive, now time.Duration) {
	for _, a := range r.GetSessions() {
		sentAt, ok := l.conns.listener.handleKeepAliveAckLocked(l, a, now)
		if !ok {
			continue
		}
		l.ackedAt = now
		if l.conns.current == l {
			l.recordLatencyLocked(now - sentAt)
			l.confirmQuorumLocked(sentAt)
		}
		signal(l.keepAliveAcked)
	}
}

// hintFromErrorLocked records the leader's address if an error response includes a new one.
func (l *conn) hintFromErrorLocked(e *api.Error) {
	if e.GetLeaderEndpoint() != "" && e.GetLeaderEndpoint() != l.leader.GetEndpoint() {
		l.conns.recordLeaderHintLocked(l, &api.LeaderHint{Endpoint: e.GetLeaderEndpoint()})
	}
}

// markSuspectLocked asks the connector to try another node, because this node acknowledges no keep-alives or has failed the quorum
// check. The connection stays in use meanwhile, since the node may only be slow.
func (l *conn) markSuspectLocked() {
	if l.suspectSince != 0 {
		return
	}
	l.suspectSince = l.cfg.Now()
	if l.cancelLeisure != nil {
		l.cancelLeisure()
	}
	l.suspected <- struct{}{}
}

// checkHealthLocked runs the quorum check, and returns when to call it again. It also fails the connection if the node has lost a
// request, which a probe cannot reveal.
func (l *conn) checkHealthLocked(now time.Duration) time.Duration {
	if now-l.overdueCheckedAt >= clockPollInterval && l.inFlight > 0 {
		l.overdueCheckedAt = now
		if ca := l.conns.calls.findOverdueLocked(l, now); ca != nil {
			l.Fail(fmt.Errorf("no response to %s %q for %v", ca.op, ca.name, now-ca.sentAt))
			return never
		}
	}
	return l.checkQuorumLocked(now)
}

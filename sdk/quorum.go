package sdk

import (
	"errors"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk/internal/link"
)

// A client leaves a node without a quorum after quorumInterval + quorumTimeout at most. The sum leaves time to reconnect
// within the 10 s in which holders and watches must learn of a change.
const (
	// quorumInterval is how long a confirmation is valid. It exceeds the interval between the keep-alives of a session
	// with the default TTL, so such a session needs no probes.
	quorumInterval = 4 * time.Second
	// quorumTimeout is how long a probe may take before other nodes are tried. A leader election takes less time.
	quorumTimeout = 3 * time.Second
	// If the node serves none of the requests in flight for the stall timeout, it is probed, and the probe has the same timeout.
	// The timeout is twice the measured latency, within these limits. A caller with a timeout of 5 s then still has time for
	// another node. The delay before the probe grows by any excess of Config.SilenceTimeout over its default.
	minStallTimeout = 500 * time.Millisecond
	maxStallTimeout = 1250 * time.Millisecond
	// quorumRetryDelay is the pause before a rejected probe is repeated.
	quorumRetryDelay = 250 * time.Millisecond
)

// errNoQuorum is the reason for leaving a node that fails the quorum check.
var errNoQuorum = errors.New("the node is not in sync with a leader: it may be cut off, or quorum may be lost")

// quorumCheck is the state of the check that the node of a connection still receives the cell's changes. An acknowledged
// keep-alive confirms that, and so does the response to a probe.
type quorumCheck struct {
	confirmedAt  time.Duration // when the node was last known to be in sync; 0: never
	waitingSince time.Duration // when the pending check began; 0: none is pending
	expeditedAt  time.Duration // when a symptom of a bad node shortened the check; 0: not since the last check
	probedAt     time.Duration // when the probe in flight was sent
	probeID      uint64        // request ID of the probe in flight; 0: none is
	retryAt      time.Duration // when to repeat a rejected probe
	failed       bool          // the pending check has timed out
}

// checkQuorumLocked probes the node while the client waits for events or a request stalls, and has other nodes tried when the check
// times out. It returns when to call it again.
func (l *conn) checkQuorumLocked(now time.Duration) time.Duration {
	q := &l.quorum
	stallsAt := max(l.stallTimeLocked(), l.transferUntil)
	if now >= stallsAt {
		l.expediteQuorumCheckLocked(now)
	}
	if q.expeditedAt != 0 {
		stallsAt = never
	}
	if !l.conns.listener.awaitsEventsLocked() && (q.expeditedAt == 0 || len(l.conns.calls.pending) == 0) {
		l.endQuorumCheckLocked()
		return stallsAt
	}
	if q.waitingSince == 0 {
		if due := q.confirmedAt + quorumInterval; q.confirmedAt != 0 && now < due && q.expeditedAt == 0 {
			return min(due, stallsAt)
		}
		q.waitingSince = now
		if l.conns.unconfirmedSince == 0 {
			l.conns.unconfirmedSince = now
			l.wakeByLocked(now) // Let the watches update their connection state.
		}
	}
	next := max(q.waitingSince+quorumTimeout, l.transferUntil)
	if q.expeditedAt != 0 {
		next = min(next, q.expeditedAt+l.stallTimeoutLocked())
	}
	if now >= next {
		q.failed, next = true, now+clockPollInterval
		l.markSuspectLocked()
	}
	switch {
	case q.probeID != 0:
	case now < q.retryAt:
		next = min(next, q.retryAt)
	default:
		q.probeID, q.probedAt = l.conns.calls.nextIDLocked(), now
		l.enqueueAndWakeLocked(queuedRequest{req: l.QuorumProbe(q.probeID)})
		l.addInFlightLocked(connScoped, now)
	}
	return min(next, stallsAt)
}

// stallTimeLocked returns when the requests in flight count as stalled. That is never before busyUntil.
func (l *conn) stallTimeLocked() time.Duration {
	requests := l.inFlight
	if l.quorum.probeID != 0 {
		requests--
	}
	if l.pingedAt > l.lastReceivedAt {
		requests--
	}
	if requests <= 0 {
		return never
	}
	delay := l.stallTimeoutLocked() + max(0, l.cfg.SilenceTimeout-defaultSilenceTimeout)
	return max(max(l.waitingSince, l.servedAt, l.ackedAt, l.quorum.confirmedAt)+delay, l.busyUntil)
}

// stallTimeoutLocked returns how long a healthy node may take to respond. A read through a distant follower takes two round trips
// between the nodes, in addition to the client's own.
func (l *conn) stallTimeoutLocked() time.Duration {
	return min(max(2*l.latency, minStallTimeout), maxStallTimeout)
}

// recordLatencyLocked records how long a response took.
func (l *conn) recordLatencyLocked(took time.Duration) { l.latency = max(took, l.latency/2) }

// recordRejectionLocked expedites the check after a NO_LEADER or UNAVAILABLE error. A node that rejects requests is not merely slow,
// so it gets no extra time for its latency.
func (l *conn) recordRejectionLocked() {
	l.latency = 0
	l.expediteQuorumCheckLocked(l.cfg.Now())
}

// failedSilently reports whether the quorum check has failed and the node has not responded to a ping either.
func (l *conn) failedSilently() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.quorum.failed && l.pingedAt > l.lastReceivedAt
}

// expediteQuorumCheckLocked starts a check with a short timeout, or shortens the timeout of the pending check.
func (l *conn) expediteQuorumCheckLocked(now time.Duration) {
	if l.quorum.expeditedAt == 0 {
		l.quorum.expeditedAt = now
		l.wakeByLocked(now)
	}
}

// receiveProbeLocked handles the response to the probe in flight.
func (l *conn) receiveProbeLocked(r *api.Response, now time.Duration) {
	if !link.LacksQuorum(r) {
		l.recordLatencyLocked(now - l.quorum.probedAt)
		l.confirmQuorumLocked(now)
		return
	}
	l.forgetProbeLocked()
	l.quorum.retryAt = now + quorumRetryDelay
	l.wakeByLocked(l.quorum.retryAt)
}

// confirmQuorumLocked records that the node was in sync at a time.
func (l *conn) confirmQuorumLocked(at time.Duration) {
	q := &l.quorum
	q.confirmedAt = max(q.confirmedAt, at)
	if q.waitingSince != 0 && at >= q.waitingSince {
		l.endQuorumCheckLocked()
		l.wakeByLocked(at)
	}
}

// endQuorumCheckLocked ends the pending check. A late response to its probe is ignored.
func (l *conn) endQuorumCheckLocked() {
	l.forgetProbeLocked()
	l.quorum.waitingSince, l.quorum.expeditedAt, l.quorum.failed, l.conns.unconfirmedSince = 0, 0, false, 0
}

func (l *conn) forgetProbeLocked() {
	if l.quorum.probeID != 0 {
		l.quorum.probeID = 0
		l.removeInFlightLocked(connScoped)
	}
}

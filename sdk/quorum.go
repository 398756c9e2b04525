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
	// A symptom of a bad node, which is a stalled or rejected request, expedites the check. The probe's timeout is then twice the
	// measured latency, within these limits. A caller with a timeout of 5 s still has time for another node.
	minStallTimeout = 500 * time.Millisecond
	maxStallTimeout = time.Second
	// quorumRetryDelay is the pause before a rejected probe is repeated.
	quorumRetryDelay = 250 * time.Millisecond
)

// errNoQuorum is the reason for leaving a node that fails the quorum check.
var errNoQuorum = errors.New("the node is not in sync with a leader: it may be cut off, or quorum may be lost")

// quorumCheck is the state of the check that the node of a connection still receives the cell's changes. An acknowledged
// keep-alive confirms that, and so does the response to a probe.
type quorumCheck struct {
	confirmedAt  time.Duration // when the node was last known to be in sync; 0: never
	waitingSince time.Duration // when the pending check sent its first probe; 0: it has not, or none is pending
	expeditedAt  time.Duration // when a symptom of a bad node shortened the check; 0: not since the last check
	probedAt     time.Duration // when the last probe was sent
	probeID      uint64        // request ID of the probe in flight; 0: none is
	retryAt      time.Duration // when to repeat a rejected probe
	timedOut     bool          // the pending check has passed its deadline
}

// quorumState is the progress of a quorumCheck. A check only moves down this list, until its end returns it to quorumIdle.
type quorumState int

const (
	quorumIdle      quorumState = iota // no check is pending
	quorumProbing                      // the last confirmation is too old, and the node has quorumTimeout to give another
	quorumExpedited                    // the node has shown a symptom, and has a short timeout
	quorumFailed                       // the timeout has passed, so the client tries other nodes
)

func (q *quorumCheck) state() quorumState {
	switch {
	case q.timedOut:
		return quorumFailed
	case q.hasSymptom():
		return quorumExpedited
	case q.waitingSince != 0:
		return quorumProbing
	}
	return quorumIdle
}

// hasSymptom reports whether a request has stalled or was rejected during the check. A failed check keeps that fact.
func (q *quorumCheck) hasSymptom() bool { return q.expeditedAt != 0 }

// checkQuorumLocked probes the node while the client waits for events or a request stalls, and has other nodes tried when the check
// times out. It returns when to call it again.
func (l *conn) checkQuorumLocked(now time.Duration) time.Duration {
	q := &l.quorum
	stallsAt := l.stallTimeLocked()
	if now >= stallsAt {
		l.expediteQuorumCheckLocked(now)
	}
	if q.hasSymptom() {
		stallsAt = never
	}
	// The check outlasts the calls, or callers with short timeouts would never get away from a bad node.
	concernsCalls := q.state() == quorumExpedited || (q.hasSymptom() && (len(l.conns.calls.pending) > 0 || l.isSilentLocked()))
	if !concernsCalls && !l.conns.listener.awaitsEventsLocked() {
		l.endQuorumCheckLocked()
		return stallsAt
	}
	if q.waitingSince == 0 {
		if due := q.confirmedAt + quorumInterval; q.confirmedAt != 0 && now < due && q.state() == quorumIdle {
			return min(due, stallsAt)
		}
		q.waitingSince = now
		if l.conns.unconfirmedSince == 0 {
			l.conns.unconfirmedSince = now
			l.wakeByLocked(now) // Let the watches update their connection state.
		}
	}
	if q.probeID == 0 && now >= q.retryAt {
		l.sendProbeLocked(now)
	}
	next := l.probeDeadlineLocked()
	if now >= next {
		q.timedOut, next = true, now+clockPollInterval
		l.markSuspectLocked()
	}
	if q.probeID == 0 {
		next = min(next, q.retryAt)
	}
	return min(next, stallsAt)
}

// sendProbeLocked queues a probe, together with a ping. Every node responds to the ping at once, even during an election, so silence
// after a probe means that the node or the connection hangs.
func (l *conn) sendProbeLocked(now time.Duration) {
	l.quorum.probeID, l.quorum.probedAt = l.conns.calls.nextIDLocked(), now
	l.enqueueLocked(queuedRequest{req: link.Ping(l.conns.calls.nextIDLocked())})
	l.enqueueAndWakeLocked(queuedRequest{req: l.QuorumProbe(l.quorum.probeID)})
	l.addInFlightLocked(connScoped, now)
}

// isSilentLocked reports whether no message has arrived since the last probe.
func (l *conn) isSilentLocked() bool { return l.lastReceivedAt < l.quorum.probedAt }

// silenceDeadlineLocked returns when a silent node has used up Config.SilenceTimeout, or never if the node is not silent.
func (l *conn) silenceDeadlineLocked() time.Duration {
	if !l.isSilentLocked() {
		return never
	}
	return max(l.quorum.probedAt+l.cfg.SilenceTimeout, l.busyUntil, l.transferUntil)
}

// probeDeadlineLocked returns when the pending check fails.
func (l *conn) probeDeadlineLocked() time.Duration {
	q := &l.quorum
	deadline := min(max(q.waitingSince+quorumTimeout, l.transferUntil), l.silenceDeadlineLocked())
	if !q.hasSymptom() {
		return deadline
	}
	// A read through a distant follower takes two round trips between the nodes, in addition to the client's own.
	timeout := min(max(2*l.latency, minStallTimeout), l.cfg.SilenceTimeout-l.stallDelay())
	return min(deadline, q.expeditedAt+timeout)
}

// stallDelay returns for how long the node may serve no request before it is probed. The probe gets the rest of Config.SilenceTimeout
// at most.
func (l *conn) stallDelay() time.Duration {
	return max(l.cfg.SilenceTimeout/3, l.cfg.SilenceTimeout-maxStallTimeout)
}

// stallTimeLocked returns when the requests in flight count as stalled.
func (l *conn) stallTimeLocked() time.Duration {
	if l.inFlight == 0 || (l.inFlight == 1 && l.quorum.probeID != 0) {
		return never
	}
	return max(max(l.waitingSince, l.servedAt, l.ackedAt, l.quorum.confirmedAt)+l.stallDelay(), l.busyUntil, l.transferUntil)
}

// recordLatencyLocked records how long a response took.
func (l *conn) recordLatencyLocked(took time.Duration) { l.latency = max(took, l.latency/2) }

// recordRejectionLocked expedites the check after a NO_LEADER or UNAVAILABLE error. A node that rejects requests is not merely slow,
// so it gets no extra time for its latency.
func (l *conn) recordRejectionLocked() {
	l.latency = 0
	l.expediteQuorumCheckLocked(l.cfg.Now())
}

// failedQuorumCheck reports whether the pending check has timed out.
func (l *conn) failedQuorumCheck() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.quorum.state() == quorumFailed
}

// failedSilently reports whether the check has timed out without any message from the node.
func (l *conn) failedSilently() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.quorum.state() == quorumFailed && l.isSilentLocked()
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
	if l.suspectSince != 0 {
		l.wakeWriter() // It may have held calls back.
	}
	if q.waitingSince != 0 && at >= q.waitingSince {
		l.endQuorumCheckLocked()
		l.wakeByLocked(at)
	}
}

// endQuorumCheckLocked ends the pending check. A late response to its probe is ignored.
func (l *conn) endQuorumCheckLocked() {
	l.forgetProbeLocked()
	l.quorum.waitingSince, l.quorum.expeditedAt, l.quorum.timedOut, l.conns.unconfirmedSince = 0, 0, false, 0
}

func (l *conn) forgetProbeLocked() {
	if l.quorum.probeID != 0 {
		l.quorum.probeID = 0
		l.removeInFlightLocked(connScoped)
	}
}

package service

import (
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
)

const (
	// StaleAfter is how long a node may wait for a linearizable read before it is stale. A leader election takes less time.
	StaleAfter = 3 * time.Second
	// ProbeInterval is how long after its last linearizable read a node starts another read to check that it is up to date.
	ProbeInterval = time.Second
)

// stalenessDetector detects that this node may be missing changes. The test is a linearizable read, which succeeds only if the node
// reaches a leader, the leader has a quorum, and the node has applied all committed entries. The known leader is no such
// test: a learner keeps the ID of a leader that is gone, and a node can receive heartbeats without applying entries.
type stalenessDetector struct {
	log      Log
	onChange func(stale bool) // may be nil

	confirmedAt  time.Duration // when the last linearizable read succeeded
	awaitingRead bool          // a probe has become due since confirmedAt
	waitingSince time.Duration // when that probe became due
	probing      bool          // a probe is in flight
	stale        bool

	applied   uint64        // index of the last applied entry
	appliedAt time.Duration // when the node was first seen to have applied it
}

// noteApplied records the progress of the state machine.
func (s *stalenessDetector) noteApplied(now time.Duration, index uint64) {
	if index != s.applied {
		s.applied, s.appliedAt = index, now
	}
}

// deadline returns when the node becomes stale unless a read succeeds. A node that still applies entries is overloaded rather
// than cut off, and evicting its clients would add to the load, so it gets up to twice as long.
func (s *stalenessDetector) deadline() time.Duration {
	return min(max(s.waitingSince, s.appliedAt), s.waitingSince+StaleAfter) + StaleAfter
}

// tick marks the node as stale if no probe has succeeded for too long. It reports whether the caller must start a probe,
// which ends with a call of probeDone.
func (s *stalenessDetector) tick(now time.Duration, hasLeader bool) (probe bool) {
	if !s.awaitingRead {
		if hasLeader && now-s.confirmedAt < ProbeInterval {
			return false
		}
		s.awaitingRead, s.waitingSince = true, now
	}
	if !s.stale && now >= s.deadline() {
		if s.confirmedAt != 0 { // a node that is still starting has no clients to lose
			s.log.Warn("node is stale (out of sync with the leader): disconnecting clients that watch or wait",
				"unconfirmed_ms", (now - s.waitingSince).Milliseconds())
		}
		s.setStale(true)
	}
	probe, s.probing = !s.probing, true
	return probe
}

func (s *stalenessDetector) probeDone(error) { s.probing = false }

// confirm records that a linearizable read has succeeded, whether it was a probe or a client's read.
func (s *stalenessDetector) confirm(now time.Duration) {
	s.confirmedAt, s.awaitingRead = now, false
	if s.stale {
		s.setStale(false)
	}
}

func (s *stalenessDetector) setStale(stale bool) {
	s.stale = stale
	if s.onChange != nil {
		s.onChange(stale)
	}
}

// outOfSyncError returns the error with which a node that is stale or is no member rejects requests at once, and otherwise nil.
// During an ordinary failover the node is not stale yet, and holds requests.
func (l *eventLoop) outOfSyncError() *api.Error {
	if l.cfg.CheckWaiting != nil {
		if e := l.cfg.CheckWaiting(); e != nil {
			return e
		}
	}
	switch index, _ := l.cell.Applied(); {
	case index == 0 && l.cell.Leader() == 0:
		e := apierror.New(api.Code_NO_LEADER, "this node has no leader, because it has not joined a cluster yet: retry on another node")
		e.RetryAfterMs = apierror.RetryElection
		return e
	case l.staleness.stale:
		return staleError(api.Code_NO_LEADER)
	}
	return nil
}

// staleError returns the error with which a stale node rejects a request or ends a stream. Clients retry all of the codes
// NO_LEADER, UNAVAILABLE and UNKNOWN_OUTCOME. The error names no leader, because the node's knowledge is out of date.
func staleError(code api.Code) *api.Error {
	e := apierror.New(code, "this node has been out of sync with a leader for %v and may miss changes: retry on another node", StaleAfter)
	e.RetryAfterMs = apierror.RetryElection
	e.Definite = code != api.Code_UNKNOWN_OUTCOME
	return e
}

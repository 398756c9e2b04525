package sdk

import (
	"container/list"
	"errors"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/bounds"
)

// sequenceTracker numbers the commands of a session from 1, and tracks up to which number all responses have arrived. The cell
// caches the later responses to deduplicate retries, and rejects a command if it already caches bounds.Replies of them. So a new
// command waits for its number while that many numbers are unacknowledged. Cleanups do not wait, because other clients depend on
// them and the cell always accepts them. Guarded by core.mu.
type sequenceTracker struct {
	lastAssigned uint64
	acked        uint64 // all sequence numbers up to this one are resolved
	resolved     []bool // one flag for each sequence number from acked+1 to last

	backlog list.List // of *call: the commands that wait for a number, oldest first
	// stalled holds, by sequence number, the commands that wait until all earlier ones are resolved; see retryIfResponseCacheFullLocked.
	stalled map[uint64]*call
}

// next allocates a new, unresolved sequence number.
func (q *sequenceTracker) next() uint64 {
	q.lastAssigned++
	q.resolved = append(q.resolved, false)
	return q.lastAssigned
}

// resolve records that the client no longer needs the cell to cache the response for seq.
func (q *sequenceTracker) resolve(seq uint64) {
	if seq <= q.acked || seq > q.lastAssigned {
		return
	}
	q.resolved[seq-q.acked-1] = true
	n := 0
	for n < len(q.resolved) && q.resolved[n] {
		n++
	}
	q.acked += uint64(n)
	q.resolved = q.resolved[n:]
}

// windowFull reports whether a further command has to wait for its number.
func (q *sequenceTracker) windowFull() bool { return q.lastAssigned-q.acked >= bounds.Replies }

// assignOrBacklog gives a new command its sequence number and builds its request. If too many numbers are unacknowledged, it
// adds the command to the backlog with an empty request instead.
func (q *sequenceTracker) assignOrBacklog(ca *call) {
	if (ca.isCleanup && !ca.throttled) || !q.windowFull() {
		ca.seq = q.next()
		ca.req, ca.acked = ca.build(ca.seq, q.acked), q.acked
		return
	}
	ca.req, ca.backlogElement = &api.Request{}, q.backlog.PushBack(ca)
}

// isWaiting reports whether a command is in the backlog or stalled, and so must not be sent yet.
func (q *sequenceTracker) isWaiting(ca *call) bool {
	return ca.backlogElement != nil || q.stalled[ca.seq] == ca
}

// removeWaiting removes a command from the backlog and from the stalled commands.
func (q *sequenceTracker) removeWaiting(ca *call) {
	delete(q.stalled, ca.seq)
	if ca.backlogElement != nil {
		q.backlog.Remove(ca.backlogElement)
		ca.backlogElement = nil
	}
}

// resolveSequenceLocked records that the client no longer needs the response for seq, and sends the commands that were waiting for
// that.
func (s *Session) resolveSequenceLocked(seq uint64) {
	q := &s.sequences
	q.resolve(seq)
	if ca := q.stalled[q.acked+1]; ca != nil {
		s.sendWithSequenceLocked(ca, ca.seq)
	}
	for !q.windowFull() && q.backlog.Len() > 0 {
		s.sendWithSequenceLocked(q.backlog.Front().Value.(*call), q.next())
	}
}

// sendWithSequenceLocked rebuilds the request of a waiting command with seq and the current acknowledged number, and sends it.
func (s *Session) sendWithSequenceLocked(ca *call, seq uint64) {
	q, id := &s.sequences, ca.req.Id
	q.removeWaiting(ca)
	ca.req, ca.seq, ca.acked = ca.build(seq, q.acked), seq, q.acked
	ca.req.Id = id
	s.table.calls.sendLocked(ca)
}

// retryIfResponseCacheFullLocked resends a command that the cell rejected because the session's response cache was full, and reports
// whether it does. The cache fills up if responses are large, or if many cleanups have overtaken a delayed command.
//
// The command gets a new sequence number, because its old number would keep the later responses from being acknowledged.
// Renumbering is unsafe while an earlier attempt may still take effect. Such a command is first resent with all earlier numbers
// acknowledged. If the cell rejects that too, it rejects every attempt until the old number is acknowledged, and ignores them
// afterwards.
func (s *Session) retryIfResponseCacheFullLocked(ca *call, err *Error) bool {
	if ca.seq == 0 || !errors.Is(err, errResponseCacheFull) {
		return false
	}
	q, old := &s.sequences, ca.seq
	ca.clearInFlightLocked()
	if ca.maybeApplied && ca.acked < old-1 {
		if q.stalled == nil {
			q.stalled = map[uint64]*call{}
		}
		q.stalled[old] = ca
		s.resolveSequenceLocked(0) // Send the command now if all earlier numbers are already resolved.
		return true
	}
	ca.seq, ca.sent, ca.maybeApplied, ca.backlogElement = 0, false, false, q.backlog.PushFront(ca)
	s.resolveSequenceLocked(old)
	return true
}

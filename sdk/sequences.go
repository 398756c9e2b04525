package sdk

import (
	"container/list"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/bounds"
)

// sequences numbers the commands of a session from 1, and tracks up to which number all responses have arrived. The cell
// remembers the later responses, and rejects a command if it has bounds.Replies of them already. So a command waits for its
// number while that many are open. Cleanups do not wait: other clients depend on them, and the cell accepts them anyway.
// Guarded by core.mu.
type sequences struct {
	last  uint64
	acked uint64 // all up to here are resolved
	open  []bool // resolved or not, of acked+1, acked+2, … last

	backlog list.List        // of *call: the commands that wait for a number, oldest first
	stalled map[uint64]*call // by number: the commands that wait until all earlier ones are resolved; see retryWithRoom
}

// next returns a new number, which is unresolved.
func (q *sequences) next() uint64 {
	q.last++
	q.open = append(q.open, false)
	return q.last
}

// resolve notes that the client does not need the response to a number.
func (q *sequences) resolve(seq uint64) {
	if seq <= q.acked || seq > q.last {
		return
	}
	q.open[seq-q.acked-1] = true
	n := 0
	for n < len(q.open) && q.open[n] {
		n++
	}
	q.acked += uint64(n)
	q.open = q.open[n:]
}

// full reports whether a further command has to wait for its number.
func (q *sequences) full() bool { return q.last-q.acked >= bounds.Replies }

// admit numbers a new command, or holds it back with an empty request.
func (q *sequences) admit(ca *call) {
	if ca.cleanup && !ca.paced || !q.full() {
		ca.seq = q.next()
		ca.req, ca.acked = ca.build(ca.seq, q.acked), q.acked
		return
	}
	ca.req, ca.heldBack = &api.Request{}, q.backlog.PushBack(ca)
}

// holds reports whether a command has to wait before it is sent.
func (q *sequences) holds(ca *call) bool { return ca.heldBack != nil || q.stalled[ca.seq] == ca }

// withdraw ends the wait of a command, if it waits.
func (q *sequences) withdraw(ca *call) {
	delete(q.stalled, ca.seq)
	if ca.heldBack != nil {
		q.backlog.Remove(ca.heldBack)
		ca.heldBack = nil
	}
}

// resolve notes that the client does not need the response to a number, and sends the commands that have waited for that.
func (s *Session) resolve(seq uint64) {
	q := &s.sequences
	q.resolve(seq)
	if ca := q.stalled[q.acked+1]; ca != nil {
		s.sendAs(ca, ca.seq)
	}
	for !q.full() && q.backlog.Len() > 0 {
		s.sendAs(q.backlog.Front().Value.(*call), q.next())
	}
}

// sendAs sends a command that has waited, with the given number and the current acknowledgement.
func (s *Session) sendAs(ca *call, seq uint64) {
	q, id := &s.sequences, ca.req.Id
	q.withdraw(ca)
	ca.req, ca.seq, ca.acked = ca.build(seq, q.acked), seq, q.acked
	ca.req.Id = id
	s.all.calls.send(ca)
}

// repliesFull is part of the message with which every release rejects a command whose response it has no room to remember.
const repliesFull = "unacknowledged replies"

// retryWithRoom sends a command again if the cell had no room for its response, and reports whether it does. That happens
// when responses are large, or when many cleanups have passed a delayed command.
//
// The command gets a new number, because its old one would keep the later responses from being acknowledged. That is unsafe
// while an earlier copy of the command may still take effect. Such a command is first repeated with all earlier numbers
// acknowledged. If the cell rejects that too, it has no room for any copy until the old number is acknowledged, after which
// it ignores them.
func (ca *call) retryWithRoom(err *Error) bool {
	if ca.seq == 0 || !strings.Contains(err.Message, repliesFull) {
		return false
	}
	s, q, old := ca.session, &ca.session.sequences, ca.seq
	ca.unsend()
	if ca.maybeDone && ca.acked < old-1 {
		if q.stalled == nil {
			q.stalled = map[uint64]*call{}
		}
		q.stalled[old] = ca
		s.resolve(0) // it may be the earliest by now
		return true
	}
	ca.seq, ca.sent, ca.maybeDone, ca.heldBack = 0, false, false, q.backlog.PushFront(ca)
	s.resolve(old)
	return true
}

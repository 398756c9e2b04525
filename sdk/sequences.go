package sdk

import (
	"container/list"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/bounds"
)

// sequences numbers the commands of a session from 1, and tracks up to which number all responses have arrived. The cell
// remembers the later responses, at most bounds.Replies of them, so a command gets its number only when the cell is sure to
// have room for its response. Guarded by core.mu.
type sequences struct {
	last  uint64
	acked uint64 // all up to here are resolved
	open  []bool // resolved or not, of acked+1, acked+2, … last

	// The commands that wait for a number, as *call, oldest first. Cleanups go first, because other clients wait for them.
	cleanups, others list.List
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
	if !q.full() {
		q.number(ca)
		return
	}
	ca.req = &api.Request{}
	q.holdBack(ca)
}

// number builds the request of a command with the next number.
func (q *sequences) number(ca *call) {
	ca.seq = q.next()
	ca.req = ca.build(ca.seq, q.acked)
}

func (q *sequences) backlogOf(ca *call) *list.List {
	if ca.cleanup {
		return &q.cleanups
	}
	return &q.others
}

func (q *sequences) holdBack(ca *call) { ca.heldBack = q.backlogOf(ca).PushBack(ca) }

// withdraw removes a command from its backlog, if it is held back.
func (q *sequences) withdraw(ca *call) {
	if ca.heldBack != nil {
		q.backlogOf(ca).Remove(ca.heldBack)
		ca.heldBack = nil
	}
}

// resolve notes that the client does not need the response to a number, and sends the commands for which that makes room.
func (s *Session) resolve(seq uint64) {
	q := &s.sequences
	for q.resolve(seq); !q.full(); {
		first := q.cleanups.Front()
		if first == nil {
			first = q.others.Front()
		}
		if first == nil {
			return
		}
		ca := first.Value.(*call)
		id := ca.req.Id
		q.withdraw(ca)
		q.number(ca)
		ca.req.Id = id
		s.all.calls.send(ca)
	}
}

// repliesFull is part of the message with which every release rejects a command whose response it has no room to remember.
const repliesFull = "unacknowledged replies"

// renumber sends a command again under a new number if the cell had no room for its response, and reports whether it did.
// That happens when transactions read a lot: the client cannot know the size of a response in advance. Under its old number,
// the command would keep the later responses from being acknowledged, and so be rejected for ever.
func (ca *call) renumber(err *Error) bool {
	if ca.seq == 0 || !strings.Contains(err.Message, repliesFull) || ca.maybeDone && !ca.cleanup {
		return false
	}
	s, old := ca.session, ca.seq
	ca.unsend()
	ca.seq, ca.sent = 0, false
	s.sequences.holdBack(ca)
	s.resolve(old)
	return true
}

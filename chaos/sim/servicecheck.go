package sim

import (
	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/chaos/sim/invariants"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/sessions"
)

// What the service of a node sends is judged at once, by the entry that the node has applied, whether or not it arrives.

// looksAt returns the right that a range or a watch needs; ok is false for other calls.
func (c *call) looksAt() (need rights.Need, ok bool) {
	switch q := c.request.(type) {
	case *api.RangeRequest:
		return machine.ReadPermission(store.Space(q.Space), string(q.Key), string(q.RangeEnd)), true
	case *api.WatchRequest:
		return machine.ReadPermission(store.Space(q.Space), string(q.Key), string(q.RangeEnd)), true
	}
	return need, false
}

// arrived notes what the answer to a call is judged by.
func (c *call) arrived() {
	stale := false
	switch q := c.request.(type) {
	case *api.RangeRequest:
		stale = q.Serializable
	case *api.WatchRequest:
		stale = q.FromRevision != 0 && q.FromRevision <= c.at.n.cell.Machine().Store().Revision()+1
		c.stream.watches[c.ID] = c
	}
	if !stale {
		c.acked = c.of.w.witness.auth.AckedIndex
	}
}

// judgeAnswer judges the one answer to a call.
func (c *call) judgeAnswer(r *api.Response) {
	s, w := c.at, c.of.w
	need, looks := c.looksAt()
	switch r.Error.GetCode() {
	case api.Code_OK:
		if looks {
			s.judgeShown(c.of, need, c.acked)
		}
		if c.judge != nil {
			c.judge(r)
		}
	case api.Code_UNAUTHENTICATED:
		s.judgeBarred(c.of)
	case api.Code_PERMISSION_DENIED:
		if !looks {
			c.judgeForbidden()
			return
		}
		if w.sometimes(readForbidden); c.allowed {
			w.sometimes(readJudgedAgain)
		}
		s.judgeRefused(c.of, need, func(b *invariants.Policy) error { return b.CheckPermission(c.of.identity(), need) })
	case api.Code_SESSION_NOT_FOUND:
		if _, opens := c.op.(*machine.OpenSession); opens {
			return // the request came late, and names no session
		}
		id := sessions.ID(c.request.(interface{ GetSession() uint64 }).GetSession())
		if s.n.cell.Machine().Sessions().Get(id) != nil {
			w.fail(Withheld, "node %v does not let client %d use its session %d", s.n.id, c.of.id, id)
		}
		if s.attached[id] == c.stream {
			delete(s.attached, id) // the refusal tells it of the end
		}
	case api.Code_NO_LEADER:
		if looks {
			w.sometimes(readTimedOut)
		}
	}
}

// judgeForbidden judges the refusal of a command for a missing right.
func (c *call) judgeForbidden() {
	s, w := c.at, c.of.w
	if c.op == nil {
		w.fail(Withheld, "node %v refuses client %d a %s, which needs no right", s.n.id, c.of.id, c.Kind.Name)
		return
	}
	if q := invariants.RequestOf(c.op); w.witness.auth.Revoked[locks.ClaimID{Session: q.Session, Sequence: q.Sequence}] {
		return // the cell has ended that claim, and remembers why
	}
	w.sometimes(requestForbidden)
	if _, taker := invariants.RequiredPermissions(c.op); taker != 0 {
		if known := s.n.cell.Machine().Sessions().Get(taker); known != nil && known.Owner() == "" {
			return // it was opened while rights were off
		}
	}
	s.judgeRefused(c.of, c.op, func(b *invariants.Policy) error { return b.CheckCommand(c.of.identity(), c.op) })
}

// judgeBarred judges the refusal of a client's credential.
func (s *server) judgeBarred(c *client) {
	s.n.w.sometimes(identityBarred)
	s.judgeRefused(c, "its credential", func(b *invariants.Policy) error { return b.CheckCommand(c.identity(), nil) })
}

func (s *server) judgeRefused(c *client, what any, by func(*invariants.Policy) error) {
	index, _ := s.n.cell.Applied()
	c.w.witness.checked++
	c.w.check(Withheld, c.w.witness.auth.CheckDenial(c.identity(), what, index, by))
}

// judgeShown judges that a client sees something. acked is what [AuthChecker.shown] calls the floor.
func (s *server) judgeShown(c *client, need rights.Need, acked uint64) {
	if c.w.set.work&Rights == 0 {
		return
	}
	index, _ := s.n.cell.Applied()
	c.w.witness.checked++
	c.w.check(Hidden, c.w.witness.auth.CheckRead(c.identity(), need, index, acked))
}

// judgePush judges what a stream is sent beside the answers to its calls.
func (st *stream) judgePush(r *api.Response) {
	s, c := st.at, st.c
	if watch := st.watches[r.Id]; watch != nil {
		need, _ := watch.looksAt()
		if len(r.GetWatch().GetEvents()) > 0 {
			s.judgeShown(c, need, 0)
		}
		if r.Error.GetCode() == api.Code_PERMISSION_DENIED {
			c.w.sometimes(watchForbidden)
			s.judgeRefused(c, need, func(b *invariants.Policy) error { return b.CheckPermission(c.identity(), need) })
		}
		return
	}
	switch x := r.Result.(type) {
	case *api.Response_Alive:
		for _, k := range x.Alive.Sessions {
			s.pushed[sessions.ID(k.Session)] = st
		}
	case *api.Response_Claim:
		s.pushed[sessions.ID(x.Claim.Session)] = st
	case *api.Response_SessionEnded:
		s.pushed[sessions.ID(x.SessionEnded.Session)] = st
		return
	default:
		return
	}
	index, _ := s.n.cell.Applied()
	if err := c.w.witness.auth.PolicyAt(index).CheckCommand(c.identity(), nil); err != nil {
		c.w.fail(Hidden, "node %v at entry %d sends client %d the events of its session: %v", s.n.id, index, c.id, err)
	}
}

// confirms notes that the answer to a call promises its stream the events of a session.
func (c *call) confirms(id sessions.ID) {
	if st := c.stream; st != nil && !st.newer {
		c.at.attached[id] = st
	}
}

// judgePushes checks that the events of a session went to the stream on which the service had confirmed it.
func (s *server) judgePushes(events []machine.Event) {
	for _, e := range events {
		st := s.attached[e.Session]
		if st == nil || st.ended || st.newer || !s.runs() {
			continue
		}
		s.n.w.witness.checked++
		if s.pushed[e.Session] != st {
			s.n.w.fail(Notified, "node %v has attached session %d to stream %d of client %d, which has no newer one there, and does not send it %+v",
				s.n.id, e.Session, st.Number, st.c.id, e)
		}
		if e.Kind == machine.SessionOver {
			delete(s.attached, e.Session)
		}
	}
	clear(s.pushed)
}

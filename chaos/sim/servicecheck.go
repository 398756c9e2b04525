package sim

import (
	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/chaos/sim/invariants"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// Each message that a node's service sends is checked immediately against the node's last applied entry, even if it is lost.

// readPermission returns the permission that a range read or a watch needs. ok is false for other calls.
func (c *call) readPermission() (need rbac.Need, ok bool) {
	switch q := c.request.(type) {
	case *api.RangeRequest:
		return machine.ReadPermission(store.Space(q.Space), string(q.Key), string(q.RangeEnd)), true
	case *api.WatchRequest:
		return machine.ReadPermission(store.Space(q.Space), string(q.Key), string(q.RangeEnd)), true
	}
	return need, false
}

// recordArrival records the state against which the call's response will be checked.
func (c *call) recordArrival() {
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

// checkResponse checks the response to a call.
func (c *call) checkResponse(r *api.Response) {
	s, w := c.at, c.of.w
	need, looks := c.readPermission()
	switch r.Error.GetCode() {
	case api.Code_OK:
		if looks {
			s.checkVisible(c.of, need, c.acked)
		}
		if c.verify != nil {
			c.verify(r)
		}
	case api.Code_UNAUTHENTICATED:
		s.checkBlocked(c.of)
	case api.Code_PERMISSION_DENIED:
		if !looks {
			c.checkDenial()
			return
		}
		w.cover(readForbidden)
		if c.allowed {
			w.cover(readJudgedAgain)
		}
		s.checkDenial(c.of, need, func(b *invariants.Policy) error { return b.CheckPermission(c.of.identity(), need) })
	case api.Code_SESSION_NOT_FOUND:
		if _, opens := c.op.(*machine.OpenSession); opens {
			return // the request came late, and names no session
		}
		if o, ends := c.op.(*machine.EndSession); ends && o.Why == locks.Ended && w.settings.work&Auth != 0 {
			return // a node hides the sessions of other identities
		}
		id := sessions.ID(c.request.(interface{ GetSession() uint64 }).GetSession())
		if s.n.cell.Machine().Sessions().Get(id) != nil {
			w.fail(Availability, "node %v does not let client %d use its session %d", s.n.id, c.of.id, id)
		}
		if s.attached[id] == c.stream {
			delete(s.attached, id) // the refusal tells it of the end
		}
	case api.Code_NO_LEADER:
		if looks {
			w.cover(readTimedOut)
		}
	}
}

// checkDenial checks a command that was denied for a missing permission.
func (c *call) checkDenial() {
	s, w := c.at, c.of.w
	if c.op == nil {
		w.fail(Availability, "node %v refuses client %d a %s, which needs no right", s.n.id, c.of.id, c.Kind.Name)
		return
	}
	if q := invariants.RequestOf(c.op); w.witness.auth.Revoked[locks.ClaimID{Session: q.Session, Sequence: q.Sequence}] {
		return // the cell has ended that claim, and remembers why
	}
	w.cover(requestForbidden)
	if _, taker := invariants.RequiredPermissions(c.op); taker != 0 {
		if known := s.n.cell.Machine().Sessions().Get(taker); known != nil && known.Owner() == "" {
			return // it was opened while access control was disabled
		}
	}
	s.checkDenial(c.of, c.op, func(b *invariants.Policy) error { return b.CheckCommand(c.of.identity(), c.op) })
}

// checkBlocked checks the rejection of a client's credential.
func (s *server) checkBlocked(c *client) {
	s.n.w.cover(identityBarred)
	s.checkDenial(c, "its credential", func(b *invariants.Policy) error { return b.CheckCommand(c.identity(), nil) })
}

func (s *server) checkDenial(c *client, what any, by func(*invariants.Policy) error) {
	index, _ := s.n.cell.Applied()
	c.w.witness.checked++
	c.w.check(Availability, c.w.witness.auth.CheckDenial(c.identity(), what, index, by))
}

// checkVisible checks that a client may see the data that it is sent. acked is the floor of [invariants.AuthChecker.CheckRead].
func (s *server) checkVisible(c *client, need rbac.Need, acked uint64) {
	if c.w.settings.work&Auth == 0 {
		return
	}
	index, _ := s.n.cell.Applied()
	c.w.witness.checked++
	c.w.check(Confidentiality, c.w.witness.auth.CheckRead(c.identity(), need, index, acked))
}

// checkPush checks a message that is pushed to a stream without a call.
func (st *stream) checkPush(r *api.Response) {
	s, c := st.at, st.c
	if watch := st.watches[r.Id]; watch != nil {
		need, _ := watch.readPermission()
		if len(r.GetWatch().GetEvents()) > 0 {
			s.checkVisible(c, need, 0)
		}
		if r.Error.GetCode() == api.Code_PERMISSION_DENIED {
			c.w.cover(watchForbidden)
			s.checkDenial(c, need, func(b *invariants.Policy) error { return b.CheckPermission(c.identity(), need) })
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
		c.w.fail(Confidentiality, "node %v at entry %d sends client %d the events of its session: %v", s.n.id, index, c.id, err)
	}
}

// recordAttachment records that the response to a call attaches a session to the call's stream.
func (c *call) recordAttachment(id sessions.ID) {
	if st := c.stream; st != nil && !st.newer {
		c.at.attached[id] = st
	}
}

// checkEventRouting checks that a session's events went to the stream to which the service had attached the session.
func (s *server) checkEventRouting(events []machine.Event) {
	for _, e := range events {
		st := s.attached[e.Session]
		if st == nil || st.ended || st.newer || !s.isRunning() {
			continue
		}
		s.n.w.witness.checked++
		if s.pushed[e.Session] != st {
			s.n.w.fail(Notified,
				"node %v has attached session %d to stream %d of client %d, which has no newer one there, and does not send it %+v",
				s.n.id, e.Session, st.Number, st.c.id, e)
		}
		if e.Kind == machine.SessionOver {
			delete(s.attached, e.Session)
		}
	}
	clear(s.pushed)
}

package machine

import (
	"fmt"
	"slices"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// From level 7 on, a grant that its holder did not release keeps its place as a [locks.LostGrant]. Each has a row in tableLostGrant,
// which is the only source of the wait. Three things end the wait early:
//
//   - Release or Resign with Ended, and ReleaseHandle, confirm that the holder has stopped.
//   - The owner's close of the session, and a forced intervention, move the deadline to the present. The lock delay remains.
//   - An Unlock does the same for the locks of a frontend.
//
// All of them also work after the session has ended.

// lostGrantTable is the part of the lock table and of the election table that handles lost grants.
type lostGrantTable interface {
	FindLost(locks.Name, locks.Token) *locks.LostGrant
	ConfirmStop(locks.Step, *locks.LostGrant)
	SkipDeadlines(locks.Step, []*locks.LostGrant)
}

// trackLostGrants sets the hooks through which both tables learn about sessions and store their lost grants.
func (g *grantTables) trackLostGrants() {
	store := func(ofElection bool) func(*locks.LostGrant, bool) {
		return func(lost *locks.LostGrant, removed bool) {
			if removed {
				g.tx.Unset(tableLostGrant, g.rowKey(uint64(lost.Token)))
				return
			}
			g.rowBuf = lost.Append(record.AppendBool(g.rowBuf[:0], ofElection))
			g.tx.Set(tableLostGrant, g.rowKey(uint64(lost.Token)), g.rowBuf)
		}
	}
	g.locks.SessionOf, g.locks.StoreLost = g.holderSession, store(false)
	g.elections.TrackLost(g.holderSession, store(true))
}

// readLostGrants decodes the rows of lost grants.
func (g *grantTables) readLostGrants() (ofLocks, ofElections []*locks.LostGrant, err error) {
	err = g.eachRow(tableLostGrant, func(token uint64, row []byte) error {
		if len(row) == 0 {
			return fmt.Errorf("the row of lost grant %d is empty", token)
		}
		lost, err := locks.ReadLostGrant(locks.Token(token), row[1:])
		if row[0] == 0 {
			ofLocks = append(ofLocks, lost)
		} else {
			ofElections = append(ofElections, lost)
		}
		return err
	})
	return ofLocks, ofElections, err
}

func describeSession(s *sessions.Session) locks.HolderSession {
	return locks.HolderSession{
		Session: s.ID, Owner: s.Owner(), Nonce: s.Nonce,
		RenewedAt: s.RenewedAt(), Deadline: s.Deadline, DisconnectedAt: s.DisconnectedSince(),
	}
}

// holderSession describes the session of a grant that is ending.
func (g *grantTables) holderSession(id sessions.ID) locks.HolderSession {
	if s := g.sessions.Get(id); s != nil {
		return describeSession(s)
	}
	return g.endedSession(id)
}

// LostBy returns the lost grants of a session, of locks and of elections.
func (g *grantTables) LostBy(id sessions.ID) []*locks.LostGrant {
	return slices.Concat(g.locks.LostBy(id), g.elections.LostBy(id))
}

// HasLost reports whether a session has a lost grant.
func (g *grantTables) HasLost(id sessions.ID) bool {
	return len(g.locks.LostBy(id))+len(g.elections.LostBy(id)) > 0
}

// OwnerOf returns the owner of a session. ok is false if the session has ended, and none of its holders is awaited.
func (m *Machine) OwnerOf(id sessions.ID) (owner string, ok bool) {
	s, ok := m.knownSession(id)
	return s.Owner, ok
}

// DisconnectedFor returns how long a session's client has been disconnected, or 0 if it counts as connected. For a session that has
// ended and whose holders are awaited, the mark is that of the moment of the loss.
func (m *Machine) DisconnectedFor(id sessions.ID) sessions.Duration {
	if s, _ := m.knownSession(id); s.DisconnectedAt != 0 {
		return max(1, m.now-s.DisconnectedAt)
	}
	return 0
}

// knownSession describes a session that is open, or whose holders are awaited. ok is false for any other session.
func (m *Machine) knownSession(id sessions.ID) (_ locks.HolderSession, ok bool) {
	if s := m.sessions.Get(id); s != nil {
		return describeSession(s), true
	}
	for _, lost := range [][]*locks.LostGrant{m.locks.LostBy(id), m.elections.LostBy(id)} {
		if len(lost) > 0 {
			return lost[len(lost)-1].HolderSession, true
		}
	}
	return m.DeferredCleanup(id)
}

// confirmStop ends the wait for the lost grant that a command with Ended names. ok is false if the command's session has no such
// grant. While the session is open, the reply is cached like any other.
func (m *Machine) confirmStop(op sequencedOp, t lostGrantTable, n locks.Name, token locks.Token) (p Reply, ok bool) {
	q, lost := op.requestID(), t.FindLost(n, token)
	if lost == nil || lost.Session != q.Session {
		return Reply{}, false
	}
	confirm := func() Reply {
		m.inRevision(func(at locks.Step) { t.ConfirmStop(at, lost) })
		return Reply{}
	}
	if m.sessions.Get(q.Session) == nil || q.Sequence == 0 {
		p = confirm()
		p.WithoutSession = m.sessions.Get(q.Session) == nil
		return p, true
	}
	return m.applyOnce(op, true, confirm), true
}

// forceLost moves the deadline of a lost grant to the present for an operator. It reports whether the deadline was still ahead.
func (m *Machine) forceLost(t lostGrantTable, kind rbac.Kind, n locks.Name, token locks.Token, reason, by string) bool {
	lost := t.FindLost(n, token)
	if lost == nil || lost.Deadline <= m.now {
		return false
	}
	m.inRevision(func(at locks.Step) { t.SkipDeadlines(at, []*locks.LostGrant{lost}) })
	m.auditLog.recordIntervention(actionForceBreak, kind, n, lost.Session, lost.Token, reason, by)
	return true
}

// skipDeadlinesOf moves the deadlines of a session's former holders to the present. It reports whether any deadline was still ahead.
func (m *Machine) skipDeadlinesOf(id sessions.ID) bool {
	skipped := m.endingSessions.startCleanup(id)
	if !m.HasLost(id) || !slices.ContainsFunc(m.LostBy(id), func(g *locks.LostGrant) bool { return g.Deadline > m.now }) {
		return skipped
	}
	m.inRevision(func(at locks.Step) {
		m.locks.SkipDeadlines(at, m.locks.LostBy(id))
		m.elections.SkipDeadlines(at, m.elections.LostBy(id))
	})
	return true
}

// breakAction returns the audit log's action for a break.
func (m *Machine) breakAction(force bool) Action {
	if force && m.keepsLostGrants {
		return actionForceBreak
	}
	return ActionBreak
}

// stillStoppingReply rejects a break of a grant that is lost already.
func (m *Machine) stillStoppingReply(lost *locks.LostGrant) Reply {
	advice := "a break does not shorten the lock delay"
	if lost.Deadline > m.now {
		advice = "if the holder is down, add --force"
	}
	return errorReply(TokenMismatch, fmt.Errorf("token %d has ended, and its holder may still be running for %d ms: %s",
		lost.Token, (lost.Until()-m.now+sessions.Millisecond-1)/sessions.Millisecond, advice))
}

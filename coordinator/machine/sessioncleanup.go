package machine

import (
	"math"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// When a session ends, its records are removed: its claims, candidacies and keys. Removing many records takes long, and blocks
// other clients. From level 3 on, a session with more than Limits.Together records therefore ends at once, and each following
// entry removes some of its records.
//
// The grants of such a session do not become lost grants when an operator ends it, because that would wake all its parked locks.
// Its cleanup is deferred instead, until its deadline has passed, its owner closes it, or an operator forces its end.

// sessionEnd says how a session ends.
type sessionEnd struct {
	why    locks.EndReason
	reason string
	note   *locks.Note
	force  bool // see [EndSession]
}

// endSession ends a session, and removes its records in one revision unless there are too many.
func (m *Machine) endSession(s *sessions.Session, end sessionEnd) {
	ended := endingSession{HolderSession: describeSession(s), why: end.why, note: end.note}
	if held, _ := m.countClaims(s.ID); end.why != locks.Ended || end.force || held == 0 {
		ended.Deadline = m.now
	}
	m.removeSession(s)
	maxRecords := m.limits.Together
	if m.endedInEntry > 0 { // so that ending many sessions takes no longer than ending one large session
		maxRecords /= 10
	}
	if n := m.countSessionRecords(s.ID); m.level >= 3 && n > 0 && m.endedInEntry+n > maxRecords {
		m.endingSessions.add(ended)
	} else {
		m.endedInEntry += n
		m.endSessionRecords(ended, math.MaxInt)
	}
	e := Event{Kind: SessionOver, Session: s.ID, Why: end.why, Reason: end.reason, Revision: m.store.Revision(), By: end.note.Operator()}
	m.out.Events = append(m.out.Events, e)
}

// removeSession removes a session from the session table and from its owner's quota usage. The session's records remain.
func (m *Machine) removeSession(s *sessions.Session) {
	if m.sessions.Get(s.ID) == s {
		m.quotaUsage.subtractSession(s)
	}
	m.sessions.End(s.ID)
}

// countSessionRecords returns the number of lock claims, candidacies and keys that a session has.
func (m *Machine) countSessionRecords(id sessions.ID) int {
	return m.locks.Items(id) + m.elections.Items(id) + m.store.OwnedKeys(uint64(id))
}

// endSessionRecords removes the oldest records of a session in one revision, up to limit of each kind.
func (m *Machine) endSessionRecords(s endingSession, limit int) {
	m.endingSessions.current = s.HolderSession
	m.inRevision(func(at locks.Step) {
		at.Note = s.note
		m.locks.EndSession(at, s.Session, s.why, limit)
		m.elections.EndSession(at, s.Session, s.why, limit)
		for _, k := range m.store.Owned(uint64(s.Session), limit) {
			m.tx.Delete(store.Keys, k)
		}
	})
	m.endingSessions.current = locks.HolderSession{}
}

// continueSessionCleanup removes up to budget records of ended sessions, starting with the oldest session.
func (m *Machine) continueSessionCleanup(budget int) {
	for budget > 0 && m.endingSessions.count > len(m.endingSessions.deferred) {
		s := m.endingSessions.oldest()
		n := m.countSessionRecords(s.Session)
		m.endSessionRecords(s, budget)
		budget -= n
		if m.countSessionRecords(s.Session) == 0 {
			m.endingSessions.remove(s.Session)
		}
	}
}

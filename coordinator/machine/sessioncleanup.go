package machine

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// When a session ends, its records are removed: its claims, candidacies and keys. Removing many records takes long, and blocks
// other clients. From level 3 on, a session with more than Limits.Together records therefore ends at once, and each following
// entry removes some of its records.

// endSession ends a session, and removes its records in one revision unless there are too many.
func (m *Machine) endSession(s *sessions.Session, why locks.EndReason, reason string, note *locks.Note) {
	m.removeSession(s)
	maxRecords := m.limits.Together
	if m.endedInEntry > 0 { // so that ending many sessions takes no longer than ending one large session
		maxRecords /= 10
	}
	if n := m.countSessionRecords(s.ID); m.level >= 3 && n > 0 && m.endedInEntry+n > maxRecords {
		m.endingSessions.add(s.ID, why, note)
	} else {
		m.endedInEntry += n
		m.endSessionRecords(s.ID, why, note, math.MaxInt)
	}
	e := Event{Kind: SessionOver, Session: s.ID, Why: why, Reason: reason, Revision: m.store.Revision()}
	if note != nil {
		e.By = note.Operator()
	}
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
func (m *Machine) endSessionRecords(id sessions.ID, why locks.EndReason, note *locks.Note, limit int) {
	m.inRevision(func(at locks.Step) {
		at.Note = note
		m.locks.EndSession(at, id, why, limit)
		m.elections.EndSession(at, id, why, limit)
		for _, k := range m.store.Owned(uint64(id), limit) {
			m.tx.Delete(store.Keys, k)
		}
	})
}

// continueSessionCleanup removes up to budget records of ended sessions, starting with the oldest session.
func (m *Machine) continueSessionCleanup(budget int) {
	for budget > 0 && m.endingSessions.count > 0 {
		id, why, note := m.endingSessions.oldest()
		n := m.countSessionRecords(id)
		m.endSessionRecords(id, why, note, budget)
		budget -= n
		if m.countSessionRecords(id) == 0 {
			m.endingSessions.remove(id)
		}
	}
}

// endingSessions tracks the sessions that have ended but still have records. Each has a row that stores why it ended.
type endingSessions struct {
	*commandState
	count int // number of such sessions, which equals the number of rows
}

func (e *endingSessions) add(id sessions.ID, why locks.EndReason, note *locks.Note) {
	e.count++
	e.rowBuf = locks.Tenure{Ended: why, Note: note}.Append(e.rowBuf[:0])
	e.tx.Set(tableEndingSession, e.rowKey(uint64(id)), e.rowBuf)
}

func (e *endingSessions) remove(id sessions.ID) {
	e.count--
	e.tx.Unset(tableEndingSession, e.rowKey(uint64(id)))
}

// oldest returns the ending session with the lowest ID. There must be at least one.
func (e *endingSessions) oldest() (id sessions.ID, why locks.EndReason, note *locks.Note) {
	var err error
	e.store.Rows(tableEndingSession, nil, func(key, row string) bool {
		id = sessions.ID(binary.BigEndian.Uint64([]byte(key)))
		why, note, err = readEnding([]byte(row))
		return false
	})
	if id == 0 || err != nil {
		panic(fmt.Sprintf("machine: session %d is over: %v", id, err))
	}
	return id, why, note
}

// has reports whether a session has ended and still has records.
func (e *endingSessions) has(id sessions.ID) bool {
	if e.count == 0 {
		return false
	}
	_, ok := e.store.Row(tableEndingSession, e.rowKey(uint64(id)))
	return ok
}

func readEnding(row []byte) (locks.EndReason, *locks.Note, error) {
	r := record.NewReader(row)
	t := locks.ReadTenure(r)
	return t.Ended, t.Note, r.Done()
}

// rebuild counts and validates the rows of ending sessions.
func (e *endingSessions) rebuild() error {
	return e.eachRow(tableEndingSession, func(_ uint64, row []byte) error {
		e.count++
		_, _, err := readEnding(row)
		return err
	})
}

// check verifies that no ending session is open, and that e.count matches the rows.
func (e *endingSessions) check() error {
	n := 0
	err := e.eachRow(tableEndingSession, func(id uint64, _ []byte) error {
		n++
		if e.sessions.Get(sessions.ID(id)) != nil {
			return fmt.Errorf("session %d is open, and its records end", id)
		}
		return nil
	})
	if err == nil && n != e.count {
		err = fmt.Errorf("the records of %d sessions end, %d are counted", n, e.count)
	}
	return err
}

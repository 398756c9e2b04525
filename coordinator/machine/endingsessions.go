package machine

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// endingSession is a session that has ended but still has records. Below level 7, its row has only why and note.
type endingSession struct {
	locks.HolderSession // the cleanup starts at its Deadline
	why                 locks.EndReason
	note                *locks.Note
}

// endingSessions tracks the sessions that have ended but still have records. Each has a row.
type endingSessions struct {
	*commandState
	count    int                   // number of such sessions, which equals the number of rows
	deferred []locks.HolderSession // the sessions whose cleanup has not started
	current  locks.HolderSession   // the session whose records the current step removes
}

func (e *endingSessions) add(s endingSession) {
	e.count++
	if !e.keepsLostGrants {
		s.HolderSession = locks.HolderSession{Session: s.Session}
	}
	if s.Deadline > e.now {
		e.deferred = append(e.deferred, s.HolderSession)
	} else {
		s.Deadline = 0
	}
	e.writeRow(s)
}

func (e *endingSessions) writeRow(s endingSession) {
	e.rowBuf = locks.Tenure{Ended: s.why, Note: s.note}.Append(e.rowBuf[:0])
	if s.HolderSession != (locks.HolderSession{Session: s.Session}) {
		e.rowBuf = record.AppendBlock(e.rowBuf, record.AppendField(nil, record.EndedSession, s.HolderSession.Append(nil)))
	}
	e.tx.Set(tableEndingSession, e.rowKey(uint64(s.Session)), e.rowBuf)
}

func readEndingSession(id sessions.ID, row []byte) (endingSession, error) {
	r := record.NewReader(row)
	t := locks.ReadTenure(r)
	s := endingSession{why: t.Ended, note: t.Note}
	if r.Len() > 0 {
		r.Block(func(f record.Field, value *record.Reader) bool {
			if f == record.EndedSession {
				s.HolderSession = locks.ReadHolderSession(value)
			}
			return f == record.EndedSession
		})
	}
	s.Session = id
	return s, r.Done()
}

// get returns an ending session. ok is false if the session is open, or has no records.
func (e *endingSessions) get(id sessions.ID) (s endingSession, ok bool) {
	if e.count == 0 {
		return s, false
	}
	row, ok := e.store.Row(tableEndingSession, e.rowKey(uint64(id)))
	if !ok {
		return s, false
	}
	s, err := readEndingSession(id, []byte(row))
	if err != nil {
		panic(fmt.Sprintf("machine: session %d is over: %v", id, err)) // cannot happen: rebuild has validated the rows
	}
	return s, true
}

// has reports whether a session has ended and still has records.
func (e *endingSessions) has(id sessions.ID) bool {
	_, ok := e.get(id)
	return ok
}

// describe returns what is known about a session that has ended and still has grants.
func (e *endingSessions) describe(id sessions.ID) locks.HolderSession {
	if e.current.Session == id {
		return e.current
	}
	s, _ := e.get(id)
	return s.HolderSession
}

func (e *endingSessions) remove(id sessions.ID) {
	e.count--
	e.tx.Unset(tableEndingSession, e.rowKey(uint64(id)))
}

// oldest returns the ending session with the lowest ID whose cleanup has started. There must be at least one.
func (e *endingSessions) oldest() (s endingSession) {
	e.store.RowKeys(tableEndingSession, nil, func(key string) bool {
		s, _ = e.get(sessions.ID(binary.BigEndian.Uint64([]byte(key))))
		return s.Deadline != 0
	})
	return s
}

// DeferredCleanup returns a session that has ended, and keeps its grants until its deadline. ok is false for any other session.
func (e *endingSessions) DeferredCleanup(id sessions.ID) (_ locks.HolderSession, ok bool) {
	s, _ := e.get(id)
	return s.HolderSession, s.Deadline != 0
}

// startCleanup ends the deferral of a session's cleanup. It reports whether the cleanup was deferred.
func (e *endingSessions) startCleanup(id sessions.ID) bool {
	s, _ := e.get(id)
	if s.Deadline == 0 {
		return false
	}
	e.deferred = slices.DeleteFunc(e.deferred, func(d locks.HolderSession) bool { return d.Session == id })
	s.Deadline = 0
	e.writeRow(s)
	return true
}

// startDueCleanups starts the deferred cleanups whose deadlines have passed.
func (e *endingSessions) startDueCleanups() {
	for _, s := range slices.Clone(e.deferred) {
		if s.Deadline <= e.now {
			e.startCleanup(s.Session)
		}
	}
}

// nextCleanup returns when an entry should next remove records of an ended session. ok is false if there are none.
func (e *endingSessions) nextCleanup() (at sessions.Time, ok bool) {
	if e.count > len(e.deferred) {
		return e.now, true
	}
	for _, s := range e.deferred {
		if !ok || s.Deadline < at {
			at, ok = s.Deadline, true
		}
	}
	return at, ok
}

// rebuild counts and validates the rows of ending sessions.
func (e *endingSessions) rebuild() error {
	return e.eachRow(tableEndingSession, func(id uint64, row []byte) error {
		e.count++
		s, err := readEndingSession(sessions.ID(id), row)
		if s.Deadline != 0 {
			e.deferred = append(e.deferred, s.HolderSession)
		}
		return err
	})
}

// check verifies that no ending session is open, and that the counts match the rows.
func (e *endingSessions) check() error {
	n, deferred := 0, 0
	err := e.eachRow(tableEndingSession, func(id uint64, row []byte) error {
		n++
		if e.sessions.Get(sessions.ID(id)) != nil {
			return fmt.Errorf("session %d is open, and its records end", id)
		}
		s, err := readEndingSession(sessions.ID(id), row)
		if s.Deadline != 0 {
			deferred++
		}
		return err
	})
	if err == nil && (n != e.count || deferred != len(e.deferred)) {
		err = fmt.Errorf("the records of %d sessions end, %d of them later; %d and %d are counted", n, deferred, e.count, len(e.deferred))
	}
	return err
}

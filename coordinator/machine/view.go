package machine

import (
	"fmt"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// The methods in this file read the state, and must not be called between Begin and Commit.

// NextDue returns the cluster time of the next expiry; ok is false if nothing will expire. The result is at most Now if earlier
// entries left work unfinished.
func (m *Machine) NextDue() (at sessions.Time, ok bool) {
	if len(m.keyQuotaCounter.pendingPaths) > 0 {
		return m.now, true
	}
	at, ok = m.nextDeadline()
	if s := m.sessions.NextToExpire(); s != nil && (!ok || s.Deadline < at) {
		at, ok = s.Deadline, true
	}
	if cleanup, some := m.endingSessions.nextCleanup(); some && (!ok || cleanup < at) {
		at, ok = cleanup, true
	}
	return at, ok
}

// Owns reports whether a session may own locks or keys: it is open, or it has ended and is still being cleaned up.
func (m *Machine) Owns(id sessions.ID) bool {
	return m.sessions.Get(id) != nil || m.endingSessions.has(id)
}

// Ended returns, oldest first, the most recent events for claims and candidacies that ended without the session's request.
func (m *Machine) Ended(id sessions.ID) []Event {
	var l []Event
	m.sessions.Late(id, func(q sessions.Sequence, data []byte) {
		p, _, err := readReply(data)
		if err != nil {
			panic(fmt.Sprintf("machine: outcome %d of session %d: %v", q, id, err))
		}
		l = append(l, Event{Kind: ClaimOver, Session: id, Sequence: q, Revision: p.Revision, Reply: &p})
	})
	return l
}

// Shares returns the size of the state, broken down by kind of data.
func (m *Machine) Shares() store.Shares {
	x, rows := m.store.Shares(), m.tenureArchive.totals.bytes+m.auditLog.totals.bytes
	x.History += rows
	x.Sessions -= rows
	return x
}

// Check verifies the invariants of the whole state.
func (m *Machine) Check() error {
	for _, check := range []func() error{
		m.sessions.Check, m.endingSessions.check, m.tenureArchive.check, m.quotaUsage.check, m.auditLog.check,
		m.authState.checkTokenUses, m.directoryState.check,
		m.usedNonces.check,
		func() error { return m.locks.Check(m.ExpiredUpTo(), m.Owns) },
		func() error { return m.elections.Check(m.now, m.Owns) },
		m.store.Check,
	} {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

// Watcher is notified of the locks, elections and sessions that entries change, possibly more than once. It sees more than the
// history: a claim that starts to wait creates no revision. Its functions may be nil, and must not read the state, which is
// being modified.
type Watcher struct {
	Lock     func(locks.Name)  // the lock's holders, queue or delay changed
	Election func(locks.Name)  // the election's leader, candidates or delay changed
	Session  func(sessions.ID) // the session was opened, made a request or ended; keep-alives do not count
}

// Watch sets the machine's only Watcher. Restore removes it.
func (m *Machine) Watch(w Watcher) {
	m.watcher = w
	m.locks.OnChange = w.Lock
	m.elections.Watch(w.Election)
}

func (m *Machine) notifySessionChanged(id sessions.ID) {
	if m.watcher.Session != nil {
		m.watcher.Session(id)
	}
}

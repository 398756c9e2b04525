package machine

import (
	"fmt"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// What follows reads the state between two Commits.

// NextDue is the cluster time at which something falls due next; ok is false
// when nothing will. It is not after Now if there is work left from earlier entries.
func (m *Machine) NextDue() (at sessions.Time, ok bool) {
	if m.endings.left > 0 || len(m.keyCounts.counting) > 0 {
		return m.now, true
	}
	at, ok = m.timers()
	if s := m.sessions.Due(); s != nil && (!ok || s.Deadline < at) {
		return s.Deadline, true
	}
	return at, ok
}

// Owns reports whether a session can have records: it is open, or over with some left to end.
func (m *Machine) Owns(id sessions.ID) bool {
	return m.sessions.Get(id) != nil || m.endings.has(id)
}

// Ended returns the latest ends of claims and candidacies that the session did not request,
// oldest first.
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

// Shares says what takes the space of the state.
func (m *Machine) Shares() store.Shares {
	x, rows := m.store.Shares(), m.tenures.kept.bytes+m.audit.events.bytes
	x.History += rows
	x.Sessions -= rows
	return x
}

// Check verifies the invariants of the whole state.
func (m *Machine) Check() error {
	for _, check := range []func() error{
		m.sessions.Check, m.endings.check, m.tenures.check, m.accounts.check, m.audit.check, m.authority.checkUses, m.directory.check,
		func() error { return m.locks.Check(m.Done(), m.Owns) },
		func() error { return m.elections.Check(m.now, m.Owns) },
		m.store.Check,
	} {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

// Watcher gets the names of what entries change, some of them more than once. It sees more than
// the history has: a claim that begins to wait changes no revision. Its functions must not read
// the state, which is being changed. Those that are nil are not called.
type Watcher struct {
	Lock     func(locks.Name)  // its holders, queue or delay changed
	Election func(locks.Name)  // its leader, candidates or delay changed
	Session  func(sessions.ID) // it was opened, made a request or ended; keep-alives do not count
}

// Watch replaces the watcher. Restore removes it.
func (m *Machine) Watch(w Watcher) {
	m.watcher = w
	m.locks.Seen = w.Lock
	m.elections.Watch(w.Election)
}

func (m *Machine) seen(id sessions.ID) {
	if m.watcher.Session != nil {
		m.watcher.Session(id)
	}
}

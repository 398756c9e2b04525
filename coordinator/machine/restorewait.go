package machine

import (
	"slices"
	"strings"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
)

// After a restore, a lock that was held in the backup stays unavailable for its holder's TTL, which is up to a day for a handle:
// see [Machine.Renew]. From level 6 on, an operator who knows that the holders have stopped can end that wait with a forced
// [Break].

// restoreReason is the reason with which a restore ends all grants.
const restoreReason = "restored from a backup"

// forceHint ends the error of a plain break that leaves the wait after a restore in place.
const forceHint = "; the wait follows a restore: if all former holders have stopped, end it with conch locks break --force"

// WaitsAfterRestore reports whether a lock is unavailable because a restore has ended its holders.
func (m *Machine) WaitsAfterRestore(n locks.Name) bool {
	l := m.locks.Get(n)
	if l == nil || l.DelayedUntil() == 0 || l.Holders() > 0 {
		return false
	}
	last := l.Record().Last
	return last.Ended == locks.Ended && last.Note != nil && last.Note.Reason == restoreReason
}

// tenureEndedByRestore returns the tenure with the given token if the lock waits for it after a restore. The lock's stored
// record lists all tenures that the restore has ended, of which a semaphore can have several.
func (m *Machine) tenureEndedByRestore(n locks.Name, token locks.Token) (_ locks.Tenure, ok bool) {
	if !m.WaitsAfterRestore(n) {
		return locks.Tenure{}, false
	}
	stored, _ := m.store.Get(store.Locks, string(n))
	r, err := locks.ReadRecord([]byte(stored.Value))
	all := append(r.Ended, r.Last)
	i := slices.IndexFunc(all, func(t locks.Tenure) bool { return t.Token <= token && token <= t.Newest() })
	if err != nil || i < 0 {
		return locks.Tenure{}, false
	}
	return all[i], true
}

// endRestoreWait ends the wait after a restore on all locks that the token held. It reports whether the token matched such a wait.
func (o *Break) endRestoreWait(m *Machine) bool {
	tenure, ok := m.tenureEndedByRestore(o.Name, o.Token)
	if !ok {
		return false
	}
	var names []locks.Name
	m.store.Visit(store.Query{Space: store.Locks, End: store.Everything}, func(r store.Record) bool { // a tenure does not list its locks
		if _, ok := m.tenureEndedByRestore(locks.Name(r.Key), o.Token); ok {
			names = append(names, locks.Name(strings.Clone(r.Key)))
		}
		return true
	})
	m.inRevision(func(at locks.Step) {
		for _, n := range names {
			m.locks.EndDelay(at, n, m.locks.Get(n).Record().Last.Token)
		}
	})
	for _, n := range names {
		m.auditLog.recordIntervention(actionForceBreak, rbac.Locks, n, tenure.Session, tenure.Token, o.Reason, o.By)
	}
	return true
}

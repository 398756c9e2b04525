package machine

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc64"
	"math"
	"slices"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/elections"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// Renewal holds the parameters for restoring a cell from a backup.
type Renewal struct {
	// CellIncarnation is a new, random incarnation ID: see [Machine.CellIncarnation].
	CellIncarnation uint64
	// Millis is the wall time of the restore, in milliseconds since 1970.
	Millis int64
	// Above is a number that new tokens, revisions and session ids must exceed, up to MaxAbove; 0 if
	// none is known.
	Above uint64
	// Administrator is a credential for the identity admin that replaces all other credentials, because the backup lacks later
	// revocations. If it is nil, the existing credentials are kept.
	Administrator *rbac.Credential
	// Withdrawn has the revocations of a later backup; see [rbac.Table.WithdrawnIn].
	Withdrawn []rbac.Change
	// Blocked lists identities to block immediately, because they were blocked after the backup was taken.
	Blocked []string
	// Settings overrides the settings in the backup. Zero fields keep the backup's values.
	Settings store.Settings
	// InPlace is set when `default` is recovered while the other cells keep running and stay in the directory. The index and
	// term then jump ahead, so that every node with the old state adopts the new state. Without InPlace, the other cells are
	// marked as deleted.
	InPlace bool
}

// How far an in-place recovery advances the Raft index and term. No surviving node can be that far ahead of another.
const (
	recoveryIndexGap = 1 << 32
	recoveryTermGap  = 1 << 20
)

// maxCounter is the highest token, revision or session ID with which a state can still be restored.
const maxCounter = 1 << 62

// MaxAbove is the largest Renewal.Above. It leaves headroom below 2^53, the limit of exact integers in JSON.
const MaxAbove = 1 << 52

// ErrClock is returned by a restore whose clock is behind the wall time of the backup.
var ErrClock = errors.New("the clock is behind the backup")

// Renew turns the state of a backup into the state of a new cell. The new cell can safely replace the lost cell, even though
// that cell kept running after the backup:
//
//  1. All sessions end, with their claims and keys. No waiting claim is granted.
//  2. Locks and elections that were held stay unavailable for the TTL of the holder's session plus its lock delay, because the
//     holder may still be running. A lease of more than a day counts as an hour.
//  3. Tokens, revisions and session IDs continue above any that an earlier cell can have used: see [Watermark].
//  4. The history is empty, and earlier revisions count as compacted.
//  5. Credentials expire as if cluster time had kept running since the backup.
//
// The state keeps its feature level, or rises to level 4 from a lower one. The new cell raises the level further once all its
// nodes support that.
//
// Renew counts as one log entry in a new term. After an error the state is unchanged.
func (m *Machine) Renew(r Renewal) error {
	saved := m.wallTime
	return m.renewWith(r, func(n uint64) uint64 { return max(r.Above, saved.counterAfterRestore(n, r.Millis)) })
}

// highestCounter returns the largest of the last token, session id and revision.
func (m *Machine) highestCounter() uint64 {
	return max(uint64(m.lastToken), uint64(m.sessions.LastID()), m.store.Revision())
}

// renewWith is [Machine.Renew] with a function that returns where each counter continues.
func (m *Machine) renewWith(r Renewal, after func(n uint64) uint64) error {
	lag, newest := m.wallMillis-r.Millis, m.highestCounter()
	switch {
	case r.CellIncarnation == 0 || r.Above > MaxAbove:
		return fmt.Errorf("life %d, above %d: a life is not 0, and at most %d is allowed", r.CellIncarnation, r.Above, uint64(MaxAbove))
	case newest > maxCounter:
		return fmt.Errorf("a counter of the state is at %d: at most %d can be renewed", newest, uint64(maxCounter))
	case lag > maxClockLagMillis && r.Above == 0:
		return fmt.Errorf("%w by %d s", ErrClock, lag/1000)
	}

	m.Begin()
	m.index, m.term = m.index+1, m.term+1
	if r.InPlace {
		m.index, m.term = m.index+recoveryIndexGap, m.term+recoveryTermGap
	}
	m.raiseLevel(minRenewedLevel)
	m.directoryState.renewDirectory(r.InPlace)
	next, rows := m.permissionTable.Age((r.Millis - m.wallMillis) * int64(sessions.Millisecond))
	m.replacePermissions(next, rows, nil)
	m.applyRestoreOptions(r)
	m.wallTime.advanceToRestore(r.Millis)
	m.incarnation, m.lowMemoryNode = r.CellIncarnation, ""
	m.logChecksum = crc64.Update(m.logChecksum, crcTable, m.rowKey(r.CellIncarnation))
	m.endAllSessions()
	m.lastToken = locks.Token(after(uint64(m.lastToken)))
	last := sessions.ID(after(uint64(m.sessions.LastID())))
	m.sessions.RestoreLast(last, last)
	m.tx.Jump(after(m.store.Revision()))
	m.recreateElections()
	m.auditLog.add(AuditEvent{Action: ActionRestore, Kind: rbac.Cluster, Name: "backup"})
	m.flushRows()
	m.Commit()
	m.out, m.committedChanges, m.auditLog.commandEvents = Output{}, nil, nil
	return nil
}

// Amend applies only the Administrator, Blocked and Settings of r to the state of a backup, which a new cell renews later: see
// [Machine.InitFromBackup]. After an error the state must not be used.
func (m *Machine) Amend(r Renewal) error {
	if r.Administrator == nil && len(r.Blocked)+len(r.Withdrawn) == 0 && r.Settings == (store.Settings{}) {
		return nil
	}
	m.Begin()
	m.raiseLevel(minRenewedLevel)
	p := m.applyRestoreOptions(r)
	m.flushRows()
	m.Commit()
	m.out, m.committedChanges = Output{}, nil
	if p.Code != OK {
		return errors.New(p.Message)
	}
	return nil
}

// applyRestoreOptions applies the Settings, Withdrawn, Administrator and Blocked of r. It returns the reply of the first permission
// change that failed.
func (m *Machine) applyRestoreOptions(r Renewal) (p Reply) {
	if to, has := r.Settings, m.store.Settings(); to != (store.Settings{}) {
		m.settings = store.Settings{
			QuotaBytes:    cmp.Or(to.QuotaBytes, has.QuotaBytes),
			KeepRevisions: cmp.Or(to.KeepRevisions, has.KeepRevisions),
			KeepMillis:    cmp.Or(to.KeepMillis, has.KeepMillis),
		}
		m.store.Configure(m.settings)
	}
	if len(r.Withdrawn) > 0 {
		next, rows := m.permissionTable.Withdraw(r.Withdrawn)
		m.replacePermissions(next, rows, nil)
	}
	if c := r.Administrator; c != nil {
		p = m.replacePermissions(m.permissionTable.ResetAll(rbac.Moment{Now: int64(m.now), Millis: r.Millis}, c))
	}
	if len(r.Blocked) > 0 {
		if blocked := m.replacePermissions(m.permissionTable.Block(r.Blocked)); p.Code == OK {
			p = blocked
		}
	}
	return p
}

// endAllSessions ends all sessions in one revision.
func (m *Machine) endAllSessions() {
	all := m.SessionsAfter(0, math.MaxInt)
	for _, s := range slices.Clone(m.endingSessions.deferred) {
		all = append(all, &sessions.Session{ID: s.Session, TTL: max(0, s.Deadline-m.now)})
		m.endingSessions.startCleanup(s.Session)
		m.endingSessions.remove(s.Session)
	}
	for m.endingSessions.count > 0 { // include the sessions that are still being cleaned up
		id := m.endingSessions.oldest().Session
		all = append(all, &sessions.Session{ID: id})
		m.endingSessions.remove(id)
	}
	everything := func(*sessions.Session, rbac.Kind, ...locks.Name) bool { return true }
	claims, candidates := m.waitingClaims(all, everything)
	m.inRevision(func(at locks.Step) {
		at.Note = m.operatorNote(restoreReason, "")
		m.cancelWaiting(at, claims, candidates)
		for _, s := range all {
			extraDelay := s.TTL
			if extraDelay > sessions.MaxTTL { // such a long lease says nothing about how long its holder runs
				extraDelay = locks.MaxDelay
			}
			m.locks.ExtendDelays(s.ID, extraDelay)
			m.elections.ForEachCandidacy(s.ID, func(c *elections.Candidate) { c.Claim.Delay += extraDelay })
			m.removeSession(s)
			m.locks.EndSession(at, s.ID, locks.Ended, math.MaxInt)
			m.elections.EndSession(at, s.ID, locks.Ended, math.MaxInt)
			for _, k := range m.store.Owned(uint64(s.ID), math.MaxInt) {
				m.tx.Delete(store.Keys, k)
			}
		}
	})
}

package sim

import (
	"bytes"
	"fmt"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// backup is a copy of one node's state. At the end of a run, new cells are restored from the backup.
type backup struct {
	state       []byte
	index, term uint64
	held        []locks.Name // by open sessions
}

// backUpLater schedules the run's backup at a random node and time.
func backUpLater(w *world) {
	rng := w.newRNG(rngBackup, 0)
	w.after(randomDuration(rng, 0, w.cfg.Length), func() {
		up := w.runningNodes()
		if len(up) == 0 {
			return
		}
		m := up[rng.IntN(len(up))].cell.Machine()
		b := &backup{held: m.Locks().Names(func(n locks.Name) bool {
			holder := m.Locks().Get(n).Holder()
			return holder != nil && m.Sessions().Get(holder.ID.Session) != nil // or it ended already
		})}
		b.index, b.term = m.Applied()
		pinned := m.SnapshotForBackup()
		defer pinned.Close()
		for done := false; !done; {
			var piece []byte
			piece, done = pinned.Next(nil)
			b.state = append(b.state, piece...)
		}
		w.backup = b
	})
}

// restoreDate is the wall time of the restores. The simulation's own wall time starts at 0.
const restoreDate = 1_800_000_000_000

// checkRestore restores two cells from the backup, one millisecond apart. Neither cell may reuse a token, session ID or revision of
// an earlier cell.
func (b *backup) checkRestore(w *world) error {
	if b == nil || w.failed != nil {
		return nil
	}
	w.cover(backupRestored)
	old := w.witness.machine
	newest := newestOf(old)
	for i := range uint64(2) {
		m := machine.New(w.settings.limits)
		defer m.Close()
		if err := m.Restore(bytes.NewReader(b.state), b.index, b.term); err != nil {
			return fmt.Errorf("the backup cannot be loaded: %w", err)
		}
		renewal := machine.Renewal{CellIncarnation: i + 1, Millis: restoreDate + int64(w.now/time.Millisecond) + int64(i)}
		if err := m.Renew(renewal); err != nil {
			return fmt.Errorf("the backup cannot be renewed: %w", err)
		}
		if err := m.Check(); err != nil {
			return fmt.Errorf("the restored cell: %w", err)
		}
		if now := newestOf(m); now[0] <= newest[0] || now[1] <= newest[1] || now[2] <= newest[2] {
			return fmt.Errorf("token, session and revision of restored cell %d begin at %v, and %v were used before", i+1, now, newest)
		} else if m.Sessions().Len() != 0 || m.Locks().LockedCount() != 0 || m.Locks().WaitingCount() != 0 {
			return fmt.Errorf("the restored cell has %d sessions, %d held locks and %d waiters",
				m.Sessions().Len(), m.Locks().LockedCount(), m.Locks().WaitingCount())
		}
		for _, name := range b.held {
			if l := m.Locks().Get(name); l == nil || l.DelayedUntil() == 0 {
				return fmt.Errorf("lock %q was held when the backup was made, and is free at once", name)
			}
		}
		if err := checkOldSessionRejected(m, old.Sessions().LastID()); err != nil {
			return err
		}
		newest = newestOf(m)
	}
	return nil
}

// checkOldSessionRejected requests a lock with a session of the old cell, and with a new session. Only the new session may get the
// lock.
func checkOldSessionRejected(m *machine.Machine, last sessions.ID) error {
	open := &machine.OpenSession{TTL: 1000, Nonce: sessions.Nonce{1}}
	entry := (&machine.Header{Level: m.Level()}).Append(nil)
	entry = machine.Command{Origin: 1, Request: 1, AuthRevision: m.PermissionTable().AuthRevision(), Op: open}.Append(entry)
	for i, id := range []sessions.ID{last, m.Sessions().LastID() + 1} {
		ask := &machine.Acquire{Session: id, Sequence: 1, Items: []locks.Item{{Name: "after the restore"}}}
		entry = machine.Command{Origin: 1, Request: uint64(i + 2), AuthRevision: m.PermissionTable().AuthRevision(), Op: ask}.Append(entry)
	}
	index, term := m.Applied()
	m.Begin()
	err := m.Apply(index+1, term, entry)
	out := m.Commit().Results
	if err != nil {
		return fmt.Errorf("the restored cell takes no entry: %w", err)
	}
	if out[1].Reply.Code != machine.SessionNotFound || out[2].Reply.Claim == nil || !out[2].Reply.Claim.Granted {
		return fmt.Errorf("an old session's request is answered %+v, and that of a new one %+v", out[1].Reply, out[2].Reply)
	}
	return nil
}

// newestOf returns the newest token, session and revision of a cell.
func newestOf(m *machine.Machine) [3]uint64 {
	return [3]uint64{uint64(m.LastToken()), uint64(m.Sessions().LastID()), m.Store().Revision()}
}

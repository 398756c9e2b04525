package backup

import (
	"fmt"
	"time"

	"github.com/conch-lock/conch/coordinator/lineage"
	"github.com/conch-lock/conch/coordinator/rbac"
)

// This file lets a restore keep the revocations of a later backup. Operators restore the backup from before a leaked credential did its
// damage, and that backup still accepts the credential.

// Access is the access control of a backup. It stays usable after the backup is closed.
type Access struct {
	file     string
	index    uint64 // the last Raft entry that the backup includes
	position lineage.Position
	rights   *rbac.Table
}

// Access returns the access control of a backup that was read from the named file.
func (b *Backup) Access(file string) *Access {
	return &Access{file: file, index: b.Index, position: b.Position(), rights: b.machine.Rights()}
}

// HasAccessControl reports whether the backup has any record of access control.
func (b *Backup) HasAccessControl() bool { return b.machine.Rights() != nil }

// Position returns the backup's place in the history of its cell.
func (b *Backup) Position() lineage.Position {
	return lineage.Position{Lineage: lineage.Of(b.machine), Time: b.Time, Revision: b.Revision, Token: b.Token}
}

// Continues reports whether a is a later state of the cell of b. That excludes a cell that was recreated empty under the same name, and
// an older state that a stale node has saved later.
func (a *Access) Continues(b *Backup) bool {
	return a.index >= b.Index && a.position.Continues(b.Position())
}

// LaterBackup describes the backup whose revocations a restored cell has kept.
type LaterBackup struct {
	File string    `json:"file"`
	Time time.Time `json:"time"`
	// Withdrawn describes each credential, block or grant that the restore has changed for that reason.
	Withdrawn []string `json:"withdrawn"`
}

// withdrawnSince returns the changes that keep the revocations of the newest later backup of b's cell. The description is nil if there
// is no such backup.
func (cfg RestoreConfig) withdrawnSince(b *Backup) ([]rbac.Change, *LaterBackup) {
	if cfg.FindLater == nil {
		return nil, nil
	}
	a := cfg.FindLater(b)
	if a == nil {
		return nil, nil
	}
	changes, later := b.machine.Rights().WithdrawnIn(a.rights), &LaterBackup{File: a.file, Time: a.position.Time, Withdrawn: []string{}}
	for _, c := range changes {
		what, identity := c.About()
		verb := "added"
		if c.Remove {
			verb = "removed"
		}
		later.Withdrawn = append(later.Withdrawn, fmt.Sprintf("%s: %s the %s", identity, verb, what))
	}
	return changes, later
}

package backup

import (
	"time"

	"github.com/conch-lock/conch/coordinator/rbac"
)

// This file lets a restore keep the revocations of a later backup. Operators restore the backup from before a leaked credential did its
// damage, and that backup still accepts the credential.

// Access is the access control of a backup. It stays usable after the backup is closed.
type Access struct {
	file        string
	info        BackupInfo
	incarnation uint64
	permissions *rbac.Table
}

// Access returns the access control of a backup that was read from the named file.
func (b *Backup) Access(file string) *Access {
	return &Access{file: file, info: b.BackupInfo, incarnation: b.Incarnation(), permissions: b.machine.PermissionTable()}
}

// HasAccessControl reports whether the backup has any record of access control.
func (b *Backup) HasAccessControl() bool { return b.machine.PermissionTable() != nil }

// Incarnation returns the ID that the cell got when it was last created, restored or recovered.
func (b *Backup) Incarnation() uint64 { return b.machine.CellIncarnation() }

// Continues reports whether a is a later state of the incarnation of b. Only then does a missing credential prove a revocation: a cell
// that was restored from an older backup never had that credential, and neither had a stale node.
func (a *Access) Continues(b *Backup) bool {
	return a.incarnation == b.Incarnation() && a.info.Index >= b.Index
}

// LaterBackup describes the backup whose revocations a restored cell has kept.
type LaterBackup struct {
	File string    `json:"file"`
	Time time.Time `json:"time"`
	// Withdrawn describes each credential, block or grant that the restore has changed for that reason.
	Withdrawn []string `json:"withdrawn"`
	// RemovesAdministrators is true if no administrator's credential remains.
	RemovesAdministrators bool `json:"removes_administrators"`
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
	rights := b.machine.PermissionTable()
	changes, later := rights.WithdrawnIn(a.permissions), &LaterBackup{File: a.file, Time: a.info.Time, Withdrawn: []string{}}
	for _, c := range changes {
		later.Withdrawn = append(later.Withdrawn, describeWithdrawal(c))
	}
	if now := int64(b.machine.Now()); len(changes) > 0 && cfg.Administrator == nil && rights.Administered(now) {
		remaining, _ := rights.Withdraw(changes)
		later.RemovesAdministrators = !remaining.Administered(now)
	}
	return changes, later
}

func describeWithdrawal(c rbac.Change) string {
	what, identity := c.About()
	if c.Remove {
		return identity + ": removed the " + what
	}
	if x, ok := c.Item.(*rbac.Revocation); ok {
		return identity + ": revoked the tokens from before " + time.UnixMilli(x.Before).UTC().Format(time.RFC3339)
	}
	return identity + ": blocked"
}

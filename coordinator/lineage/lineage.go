// Package lineage tells whether a backup continues the data of an older backup, or comes from a cell that was recreated empty.
//
// A cell gets a new incarnation ID in both cases that matter: when it is bootstrapped, and when it is restored or recovered. Only
// a restored cell advances its revision by billions, and keeps the audit log of its predecessor. Every backup is recorded in that
// log, so a restored cell has events from before its predecessor's backups, and a recreated cell has none.
package lineage

import (
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
)

// Lineage identifies the history that a cell's state belongs to. It is stored in the JSON header of a backup.
type Lineage struct {
	// Incarnation is the cell's incarnation ID. It is 0 below feature level 3.
	Incarnation uint64 `json:"incarnation,string"`
	// OldestEventMillis is the Unix time of the oldest event in the audit log, or 0 if the log is empty.
	OldestEventMillis int64 `json:"oldest_event_ms"`
}

// Of returns the lineage of a state.
func Of(m *machine.Machine) Lineage {
	l := Lineage{Incarnation: m.CellIncarnation()}
	m.Audit("", func(_ string, e *machine.AuditEvent) bool {
		l.OldestEventMillis = e.Millis
		return e.Millis == 0 // the initial state of a cell has no wall time yet
	})
	return l
}

// ExistedAt reports whether the cell, or a cell that it was restored from, is known to have existed at time t.
func (l Lineage) ExistedAt(t time.Time) bool {
	return l.OldestEventMillis != 0 && l.OldestEventMillis <= t.UnixMilli()
}

// Position is the place of one backup in the history of its cell.
type Position struct {
	Lineage
	Time            time.Time
	Revision, Token uint64
}

// minRestoredRevision is the least by which a restore or recovery advances the revision.
const minRestoredRevision = 1 << 32

// Continues reports whether p is a later state of the cell of older, or of a cell that was restored or recovered from that cell.
func (p Position) Continues(older Position) bool {
	switch {
	case older.Incarnation == 0: // only counters that went backwards reveal a loss
		return p.Revision >= older.Revision && p.Token >= older.Token
	case p.Incarnation == older.Incarnation:
		return true
	}
	return p.Revision >= minRestoredRevision && p.Revision > older.Revision && p.ExistedAt(older.Time)
}

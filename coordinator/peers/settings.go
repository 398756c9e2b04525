package peers

import (
	"cmp"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
)

// settings gives the cell its first settings: quota and retention are part of its state, and
// alike on all nodes, whatever each of them was started with.
type settings struct {
	*nodes
	asked    time.Duration // when the first ones were last proposed
	compared bool          // with those that this node was started with
}

// settingsRepeat is after which time the first settings are proposed again.
const settingsRepeat = time.Second

// sweep has the leader propose its settings to a cell that has none yet. A cell below level 3
// cannot have any.
func (ss *settings) sweep(now time.Duration) {
	m := ss.machine()
	if m.Configured() {
		ss.compare(m.Store().Settings())
		return
	}
	if !ss.cell.Leading() || m.Level() < 3 || ss.asked != 0 && now-ss.asked < settingsRepeat {
		return
	}
	ss.asked = now
	ss.cell.Submit(now, InitialSettings(ss.cfg.Settings).Op, func(machine.Reply, error) {})
}

// InitialSettings is the command that gives a cell its first settings.
func InitialSettings(s store.Settings) machine.Command {
	return machine.Command{Op: &machine.Configure{
		QuotaBytes: uint64(s.QuotaBytes), KeepRevisions: s.KeepRevisions, KeepMillis: uint64(s.KeepMillis), Initial: true,
	}}
}

// compare warns once if this node was started with other settings than the cell has.
func (ss *settings) compare(has store.Settings) {
	if ss.compared {
		return
	}
	ss.compared = true
	own := ss.cfg.Settings
	wanted := store.Settings{
		QuotaBytes: cmp.Or(own.QuotaBytes, has.QuotaBytes), KeepRevisions: cmp.Or(own.KeepRevisions, has.KeepRevisions),
		KeepMillis: cmp.Or(own.KeepMillis, has.KeepMillis),
	}
	if wanted != has {
		ss.log.Warn("the cluster's settings differ from this node's flags, which apply only at bootstrap; change them with conch settings",
			"quota_bytes", has.QuotaBytes, "history_age_ms", has.KeepMillis, "history_revisions", has.KeepRevisions)
	}
}

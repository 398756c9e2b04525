package peers

import (
	"cmp"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
)

// settingsInitializer proposes a new cell's initial settings. Quota and retention are part of the replicated state, and so are
// the same on all nodes, whatever flags each node was started with.
type settingsInitializer struct {
	*clusterView
	proposedAt time.Duration // when the initial settings were last proposed
	compared   bool          // the cell's settings have been compared with this node's flags
}

// settingsRetryInterval is the time after which the initial settings are proposed again.
const settingsRetryInterval = time.Second

// tick makes the leader propose its settings if the cell has no settings yet.
func (ss *settingsInitializer) tick(now time.Duration) {
	m := ss.machine()
	if m.Configured() {
		ss.warnIfFlagsDiffer(m.Store().Settings())
		return
	}
	if !ss.cell.Leading() || (ss.proposedAt != 0 && now-ss.proposedAt < settingsRetryInterval) {
		return
	}
	ss.proposedAt = now
	ss.cell.Submit(now, InitialSettings(ss.cfg.Settings).Op, func(machine.Reply, error) {})
}

// InitialSettings returns the command that gives a cell its initial settings.
func InitialSettings(s store.Settings) machine.Command {
	return machine.Command{Op: &machine.Configure{
		QuotaBytes: uint64(s.QuotaBytes), KeepRevisions: s.KeepRevisions, KeepMillis: uint64(s.KeepMillis), Initial: true,
	}}
}

// warnIfFlagsDiffer logs one warning if this node's flags differ from the cell's stored settings.
func (ss *settingsInitializer) warnIfFlagsDiffer(stored store.Settings) {
	if ss.compared {
		return
	}
	ss.compared = true
	own := ss.cfg.Settings
	wanted := store.Settings{
		QuotaBytes: cmp.Or(own.QuotaBytes, stored.QuotaBytes), KeepRevisions: cmp.Or(own.KeepRevisions, stored.KeepRevisions),
		KeepMillis: cmp.Or(own.KeepMillis, stored.KeepMillis),
	}
	if wanted != stored {
		ss.log.Warn("the cluster's settings differ from this node's flags, which apply only at bootstrap; change them with conch settings",
			"quota_bytes", stored.QuotaBytes, "history_age_ms", stored.KeepMillis, "history_revisions", stored.KeepRevisions)
	}
}

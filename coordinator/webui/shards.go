package webui

import (
	"maps"
	"slices"

	"github.com/conch-lock/conch/coordinator/internal/warnings"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/shardplan"
	"github.com/conch-lock/conch/locks"
)

// shardGroupOf returns the group and its number of shards, if the holders of a lock are the workers of sharded elections.
func (c *catalog) shardGroupOf(lock string) (g warnings.ShardGroup, ok bool) {
	if !shardplan.IsSemaphoreName(lock) {
		return g, false
	}
	if l := c.m.Locks().Get(locks.Name(lock)); l != nil && l.Holder() != nil {
		g.Name, g.Shards, ok = shardplan.ParsePermit(lock, labelValue(c.labelsOf(l.Holder()), shardplan.CountLabel))
	}
	return g, ok
}

// trackWorkerSemaphore updates workerSemaphores for a lock that is being indexed.
func (c *catalog) trackWorkerSemaphore(lock string) {
	if _, ok := c.shardGroupOf(lock); !ok {
		delete(c.workerSemaphores, lock)
	} else if len(c.workerSemaphores) < warnings.MaxMonitoredElections {
		c.workerSemaphores[lock] = struct{}{}
	}
}

// shardGroups returns the groups that have workers, with the ownerless shards that the viewer may see. It examines the groups in name
// order, up to [warnings.MaxMonitoredElections] shards.
func (c *catalog) shardGroups(part *Part, now int64) (groups []warnings.ShardGroup) {
	examined, history := 0, electionHistory{c: c, byRevision: map[uint64]map[string]store.Event{}}
	for _, lock := range slices.Sorted(maps.Keys(c.workerSemaphores)) {
		g, ok := c.shardGroupOf(lock)
		if !ok {
			delete(c.workerSemaphores, lock)
			continue
		}
		if (part != nil && !part.Locks.Has(lock)) || examined+g.Shards > warnings.MaxMonitoredElections {
			continue
		}
		examined += g.Shards
		joined := c.m.Locks().Get(locks.Name(lock)).Holder().Since
		for i := range g.Shards {
			name := shardplan.ElectionName(g.Name, i)
			if !c.hasLeader(name) && (part == nil || part.Elections.Has(name)) {
				g.Ownerless = append(g.Ownerless, warnings.OwnerlessShard{Index: i, Since: max(joined, history.ownerlessSince(name, now))})
			}
		}
		groups = append(groups, g)
	}
	return groups
}

// hasLeader reports whether an election has a leader. The index is much faster than the state machine, but may be incomplete.
func (c *catalog) hasLeader(election string) bool {
	if e := c.elections.entries[election]; e != nil && e.Since != 0 {
		return true
	}
	v, ok := c.m.Election(locks.Name(election), 0)
	return ok && v.Record.Leader != nil
}

// maxOwnerlessSteps limits how many changes of one election ownerlessSince follows back.
const maxOwnerlessSteps = 10

// electionHistory looks up past changes of elections. It reads each revision once, because a crash changes many shards in one revision.
type electionHistory struct {
	c          *catalog
	byRevision map[uint64]map[string]store.Event
}

// changeAt returns the change of an election at a revision. ok is false if there is none, or it has been compacted.
func (h electionHistory) changeAt(election string, revision uint64) (e store.Event, ok bool) {
	if h.byRevision[revision] == nil && revision != 0 {
		changes := map[string]store.Event{}
		for _, e := range h.c.m.Store().ChangesAt(revision) {
			if e.Space == store.Elections {
				changes[e.Record.Key] = e
			}
		}
		h.byRevision[revision] = changes
	}
	e, ok = h.byRevision[revision][election]
	return e, ok
}

// ownerlessSince returns since when an election without a leader has had only brief leaders, in Unix milliseconds, or 0 if that is unknown.
// It looks back no further than a warning needs.
func (h electionHistory) ownerlessSince(election string, now int64) int64 {
	limit := warnings.MinOwnerlessTime.Milliseconds()
	record, _ := h.c.m.Store().Get(store.Elections, election)
	e, _ := h.changeAt(election, record.Mod)
	for step := 0; step < maxOwnerlessSteps && now-e.Millis < limit; step++ {
		before, ok := h.changeAt(election, e.Prev.Mod)
		if !ok {
			break
		}
		if v, _ := h.c.m.ElectionOf(before.Record, 0); v.Record.Leader != nil && e.Millis-before.Millis >= limit {
			break
		}
		e = before
	}
	return e.Millis
}

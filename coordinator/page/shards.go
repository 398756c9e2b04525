package page

import (
	"maps"
	"slices"

	"github.com/conch-lock/conch/coordinator/internal/warnings"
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
func (c *catalog) shardGroups(part *Part) (groups []warnings.ShardGroup) {
	examined := 0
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
				g.Ownerless = append(g.Ownerless, warnings.OwnerlessShard{Index: i, Since: max(joined, c.electionChangeMillis(name))})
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

package webui

import (
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
)

const (
	// maxCachedHoldTimes limits the cache of typical hold times.
	maxCachedHoldTimes = 10_000
	// recentRevisions is how many revisions the overview searches for recently held locks.
	recentRevisions = 200
)

// grantKey identifies a lock's current grant by the token of its first holder.
type grantKey struct {
	name  string
	token jsonID
}

// typicalHoldMillis returns the median duration of the lock's recent tenures, or 0 if it has none. The result is computed once
// per grant.
func (c *catalog) typicalHoldMillis(r *lockRow) int64 {
	if r.Token == 0 || r.Cached { // the hold time of a cached lock includes idle time
		return 0
	}
	if _, isWorker := c.shardGroupOf(r.Name); isWorker { // a worker keeps its permit for as long as it runs
		return 0
	}
	g := grantKey{r.Name, r.Token}
	ms, known := c.typicalHolds[g]
	if !known {
		if len(c.typicalHolds) >= maxCachedHoldTimes {
			clear(c.typicalHolds)
		}
		ms = int64(machine.UsualHold(c.m.Tenures(locks.Name(r.Name))))
		c.typicalHolds[g] = ms
	}
	return ms
}

// recentRow is the last tenure of a lock that is now free.
type recentRow struct {
	Name    string      `json:"name"`
	Labels  briefLabels `json:"labels,omitempty"`
	Session jsonID      `json:"session"`
	Since   int64       `json:"since,omitempty"`
	Until   int64       `json:"until"`
	Ended   string      `json:"ended"`
}

// recentlyHeldLocks returns up to limit free locks that were held within the last recentRevisions revisions, the latest first.
func (c *catalog) recentlyHeldLocks(t *tab, limit int) *table {
	if limit <= 0 {
		return &table{}
	}
	if t.recentLocks != nil && time.Since(t.recentLocksUpdated) < warningInterval {
		return t.recentLocks
	}
	found, seen, s := &table{}, map[string]bool{}, c.m.Store()
	for rev := s.Revision(); rev > s.Compacted() && s.Revision()-rev < recentRevisions && len(seen) < limit; rev-- {
		for _, e := range s.ChangesAt(rev) {
			name, part := e.Record.Key, t.request.visiblePart
			if e.Space != store.Locks || seen[name] || len(seen) == limit || c.m.Locks().Get(locks.Name(name)) != nil ||
				(part != nil && !part.Locks.Has(name)) {
				continue
			}
			seen[name] = true
			if past := c.m.Tenures(locks.Name(name)); len(past) > 0 {
				last := past[len(past)-1]
				found.add(name, recentRow{
					name, briefLabels(last.Labels), jsonID(last.Session), last.Since, last.Until, last.Ended.String(),
				})
			}
		}
	}
	found.total = len(found.keys)
	t.recentLocks, t.recentLocksUpdated = found, time.Now()
	return found
}

// electionChangeMillis returns the time of an election's last change in Unix milliseconds, or 0 if that change has been
// compacted.
func (c *catalog) electionChangeMillis(name string) int64 {
	rec, _ := c.m.Store().Get(store.Elections, name)
	for _, e := range c.m.Store().ChangesAt(rec.Mod) {
		return e.Millis
	}
	return 0
}

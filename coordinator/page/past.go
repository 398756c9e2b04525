package page

import (
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
)

const (
	// heldVeryLong is how many times longer than usual, and longHeld how long at least, a lock is
	// held when it needs a look.
	heldVeryLong = 5
	longHeld     = 10 * time.Minute
	// maxUsual is of how many locks it is remembered how long they usually are held.
	maxUsual = 10_000
	// recentRevisions is how far the overview looks back for locks that were held.
	recentRevisions = 200
)

// grant is a lock with the token of its first holder.
type grant struct {
	name  string
	token id
}

// usual returns for how many milliseconds a lock is usually held: the median of its last tenures; 0
// if it had none. It is found out once for each holder.
func (c *catalogue) usual(r *lockRow) int64 {
	if r.Token == 0 || r.Kept { // whose time includes idle time
		return 0
	}
	g := grant{r.Name, r.Token}
	ms, known := c.usually[g]
	if !known {
		if len(c.usually) >= maxUsual {
			clear(c.usually)
		}
		ms = int64(machine.UsualHold(c.m.Tenures(locks.Name(r.Name))))
		c.usually[g] = ms
	}
	return ms
}

// longFrom returns from when on a grant is held very long, in Unix milliseconds; 0 if nothing is usual for its lock.
func longFrom(since, usual int64) int64 {
	if usual == 0 {
		return 0
	}
	return since + max(longHeld.Milliseconds(), heldVeryLong*usual)
}

// recentRow is the last tenure of a lock that is free.
type recentRow struct {
	Name    string `json:"name"`
	Labels  brief  `json:"labels,omitempty"`
	Session id     `json:"session"`
	Since   int64  `json:"since,omitempty"`
	Until   int64  `json:"until"`
	Ended   string `json:"ended"`
}

// recent returns up to most free locks that were held within the last revisions, the latest first.
func (c *catalogue) recent(t *tab, most int) *table {
	if most <= 0 {
		return &table{}
	}
	if t.recent != nil && time.Since(t.recentAt) < lookEvery {
		return t.recent
	}
	found, seen, s := &table{}, map[string]bool{}, c.m.Store()
	for rev := s.Revision(); rev > s.Compacted() && s.Revision()-rev < recentRevisions && len(seen) < most; rev-- {
		for _, e := range s.ChangesAt(rev) {
			name, part := e.Record.Key, t.request.part
			if e.Space != store.Locks || seen[name] || len(seen) == most || c.m.Locks().Get(locks.Name(name)) != nil || part != nil && !part.Locks.Has(name) {
				continue
			}
			seen[name] = true
			if past := c.m.Tenures(locks.Name(name)); len(past) > 0 {
				last := past[len(past)-1]
				found.add(name, recentRow{name, brief(last.Labels), id(last.Session), last.Since, last.Until, last.Ended.String()})
			}
		}
	}
	found.total = len(found.keys)
	t.recent, t.recentAt = found, time.Now()
	return found
}

// changed returns when an election had its last change, in Unix milliseconds; 0 if the history does
// not go back to it.
func (c *catalogue) changed(name string) int64 {
	rec, _ := c.m.Store().Get(store.Elections, name)
	for _, e := range c.m.Store().ChangesAt(rec.Mod) {
		return e.Millis
	}
	return 0
}

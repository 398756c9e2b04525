package webui

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// firstStoppingLevel is the feature level from which a holder that loses its grant keeps its place until it has stopped.
const firstStoppingLevel = 7

// delayRow says why a lock or election stays unavailable after its last holder has gone.
type delayRow struct {
	DelayedUntil int64  `json:"delayed,omitempty"`
	DelayToken   jsonID `json:"delayToken,omitempty"` // the last holder's
	// LockDelayUntil is set if the wait ends with a minimum hold time, which an operator can end. The lock delay lasts until then.
	LockDelayUntil int64 `json:"minimumFrom,omitempty"`
	FollowsRestore bool  `json:"restored,omitempty"` // the wait is for the holders in a backup, and force ends it
}

func (c *catalog) delayRow(until sessions.Time, surplus sessions.Duration, token locks.Token) delayRow {
	r := delayRow{DelayedUntil: c.wallMillis(until), DelayToken: jsonID(token)}
	if surplus > 0 {
		r.LockDelayUntil = c.wallMillis(until - surplus)
	}
	return r
}

// stoppingRow is a former holder or leader that keeps its place.
type stoppingRow struct {
	Session  jsonID      `json:"session"`
	Token    jsonID      `json:"token"`
	Labels   briefLabels `json:"labels,omitempty"`
	Permits  uint32      `json:"permits,omitempty"` // set only in the detail view of a semaphore
	Heard    int64       `json:"heard"`             // the last keep-alive before the loss
	Deadline int64       `json:"deadline"`          // force skips the wait up to this time
	Until    int64       `json:"until"`             // when the place is freed without a confirmation

	Disconnected int64 `json:"disconnected,omitempty"` // see catalog.disconnectedSince
}

func (c *catalog) stoppingRow(g *locks.LostGrant) stoppingRow {
	return stoppingRow{
		Session: jsonID(g.Session), Token: jsonID(g.Token), Labels: briefLabels(g.Labels), Disconnected: c.disconnectedSince(g.Session),
		Heard: c.wallMillis(g.Heard), Deadline: c.wallMillis(g.Deadline), Until: c.wallMillis(g.Until()),
	}
}

// longestStopping returns the former holder that keeps its place longest, or nil.
func (c *catalog) longestStopping(lost []*locks.LostGrant) *stoppingRow {
	if len(lost) == 0 {
		return nil
	}
	return new(c.stoppingRow(slices.MaxFunc(lost, func(a, b *locks.LostGrant) int { return cmp.Compare(a.Until(), b.Until()) })))
}

// lostLeaders returns the former leaders that keep their place in an election.
func (c *catalog) lostLeaders(name string) []*locks.LostGrant {
	if e := c.m.Elections().Get(locks.Name(name)); e != nil {
		return e.Lost()
	}
	return nil
}

// stoppingTable returns up to limit former holders of a lock or election.
func (c *catalog) stoppingTable(name locks.Name, lost []*locks.LostGrant, limit int) *table {
	t := &table{total: len(lost)}
	for _, g := range lost[:min(len(lost), limit)] {
		r := c.stoppingRow(g)
		item, _ := g.Item(name)
		r.Permits = item.Permits
		t.add(strconv.FormatUint(uint64(g.Token), 10), r)
	}
	return t
}

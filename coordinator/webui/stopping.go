package webui

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// lossRow says how long a holder or leader would keep its place if it lost its grant now.
type lossRow struct {
	StopDeadline int64 `json:"stopBy,omitempty"`   // when the wait for the holder's confirmation would end
	Delay        int64 `json:"delay,omitempty"`    // the lock delay that would follow, in milliseconds
	MinHoldUntil int64 `json:"minUntil,omitempty"` // the end of the minimum hold time, unless that has passed
}

func (c *catalog) lossRow(h *locks.Claim) lossRow {
	r := lossRow{Delay: int64(h.Delay / sessions.Millisecond), MinHoldUntil: c.minHoldUntil(h)}
	if s := c.m.Sessions().Get(h.ID.Session); s != nil {
		r.StopDeadline = c.wallMillis(min(s.Deadline, cmp.Or(h.Hold.Ends(), s.Deadline)))
	}
	return r
}

// minHoldUntil returns when the minimum hold time of a grant ends, or 0 if none remains.
func (c *catalog) minHoldUntil(h *locks.Claim) int64 {
	if h.Hold == nil || h.Hold.GrantedAt+h.Hold.Min <= c.m.Now() {
		return 0
	}
	return c.wallMillis(h.Hold.GrantedAt + h.Hold.Min)
}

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
		Heard: c.wallMillis(g.RenewedAt), Deadline: c.wallMillis(g.Deadline), Until: c.wallMillis(g.Until()),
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

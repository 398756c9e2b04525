package sim

import (
	"time"

	"github.com/conch-lock/conch/chaos/sim/invariants"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// late is the reason that operators give.
const late = "it is late"

// breakable reports whether operators break the lock of a claim.
func breakable(items []locks.Item) bool {
	return len(items) == 1 && items[0].Name == invariants.BreakableLock
}

// wantBreak now and then ends, as an operator, the tenure that a claim waits for: of the brittle lock or the loose
// election.
func (c *client) wantBreak(q sessions.Sequence, op machine.Op) {
	switch o := op.(type) {
	case *machine.Acquire:
		if !breakable(o.Items) {
			return
		}
	case *machine.Campaign:
		if !loose(o.Name) {
			return
		}
	default:
		return
	}
	if !c.chance(0.4) {
		return
	}
	c.later(between(c.rng, 50*time.Millisecond, 2*time.Second), func() {
		if c.waiting != q {
			return
		}
		if o, ok := op.(*machine.Campaign); ok {
			c.unseat(o.Name)
		} else {
			c.breakLock()
		}
	})
}

// breakLock breaks the brittle lock, with its token or a wrong one.
func (c *client) breakLock() {
	holders := c.w.witness.holders.HoldersOf(invariants.BreakableLock)
	if len(holders) == 0 {
		return
	}
	op := &machine.Break{Name: invariants.BreakableLock, Token: holders[0].Token, Reason: late, By: c.identity()}
	if c.chance(0.2) {
		op.Token++
	}
	c.submit(op, ignore)
}

// unseat ends a leadership, or hands it over, as an operator.
func (c *client) unseat(n locks.Name) {
	v, ok := c.w.witness.machine.Election(n, 0)
	if !ok || v.Record.Leader == nil {
		return
	}
	as := machine.Leadership{Name: n, Token: v.Record.Token}
	if c.chance(0.5) {
		c.submit(&machine.Resign{Leadership: as, Reason: late, By: c.identity()}, ignore)
		return
	}
	if to := c.heir(n); to != 0 {
		c.submit(&machine.Transfer{Leadership: as, To: to, Reason: late, By: c.identity()}, ignore)
	}
}

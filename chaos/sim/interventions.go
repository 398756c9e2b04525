package sim

import (
	"time"

	"github.com/conch-lock/conch/chaos/sim/invariants"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// operatorReason is the reason that operators give.
const operatorReason = "it is late"

// isBreakable reports whether operators break the lock of a claim.
func isBreakable(items []locks.Item) bool {
	return len(items) == 1 && items[0].Name == invariants.BreakableLock
}

// maybeIntervene sometimes acts as an operator, and ends the tenure that a claim waits for. This applies only to the breakable lock
// and the preemptible election.
func (c *client) maybeIntervene(q sessions.Sequence, op machine.Op) {
	switch o := op.(type) {
	case *machine.Acquire:
		if !isBreakable(o.Items) {
			return
		}
	case *machine.Campaign:
		if !isPreemptible(o.Name) {
			return
		}
	default:
		return
	}
	if !c.withProbability(0.4) {
		return
	}
	c.afterLocal(randomDuration(c.rng, 50*time.Millisecond, 2*time.Second), func() {
		if c.waiting != q {
			return
		}
		if o, ok := op.(*machine.Campaign); ok {
			c.removeLeader(o.Name)
		} else {
			c.breakLock()
		}
	})
}

// breakLock breaks the breakable lock, with the holder's token or a wrong token.
func (c *client) breakLock() {
	holders := c.w.witness.holders.HoldersOf(invariants.BreakableLock)
	if len(holders) == 0 {
		return
	}
	op := &machine.Break{Name: invariants.BreakableLock, Token: holders[0].Token, Reason: operatorReason, By: c.identity()}
	if c.withProbability(0.2) {
		op.Token++
	}
	c.submitCommand(op, ignoreReply)
}

// removeLeader acts as an operator, and ends or transfers a leadership.
func (c *client) removeLeader(n locks.Name) {
	v, ok := c.w.witness.machine.Election(n, 0)
	if !ok || v.Record.Leader == nil {
		return
	}
	as := machine.Leadership{Name: n, Token: v.Record.Token}
	if c.withProbability(0.5) {
		c.submitCommand(&machine.Resign{Leadership: as, Reason: operatorReason, By: c.identity()}, ignoreReply)
		return
	}
	if to := c.pickSuccessor(n); to != 0 {
		c.submitCommand(&machine.Transfer{Leadership: as, To: to, Reason: operatorReason, By: c.identity()}, ignoreReply)
	}
}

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

// isBreakable reports whether operators often break the lock of a claim.
func isBreakable(items []locks.Item) bool {
	return len(items) == 1 && items[0].Name == invariants.BreakableLock
}

// maybeIntervene sometimes acts as an operator, and ends a tenure that a claim waits for. Most interventions concern the breakable
// lock and the preemptible election.
func (c *client) maybeIntervene(q sessions.Sequence, op machine.Op) {
	var intervene func()
	chance := 0.05
	switch o := op.(type) {
	case *machine.Acquire:
		intervene = func() { c.breakLock(o.Items[0].Name) }
		if isBreakable(o.Items) {
			chance = 0.4
		}
	case *machine.Campaign:
		intervene = func() { c.removeLeader(o.Name) }
		if isPreemptible(o.Name) {
			chance = 0.4
		}
	}
	if c.w.degraded != nil || !c.withProbability(chance) {
		return
	}
	c.afterLocal(randomDuration(c.rng, 50*time.Millisecond, 2*time.Second), func() {
		if c.waiting == q && c.w.healed == 0 {
			intervene()
		}
	})
}

// breakLock breaks a grant of a lock, with a holder's token or a wrong token, or ends the holder's session.
func (c *client) breakLock(n locks.Name) {
	holders := c.w.witness.holders.HoldersOf(n)
	if len(holders) == 0 {
		return
	}
	h := holders[c.rng.IntN(len(holders))]
	if c.withProbability(0.25) {
		c.endSessionOf(h.Claim.Session)
		return
	}
	if c.withProbability(0.2) {
		h.Token++
	}
	c.intervene(func(force bool) machine.Op {
		return &machine.Break{Name: n, Token: h.Token, Reason: operatorReason, By: c.identity(), Force: force}
	})
}

func (c *client) endSessionOf(id sessions.ID) {
	c.intervene(func(force bool) machine.Op {
		return &machine.EndSession{Session: id, Why: locks.Ended, Reason: operatorReason, By: c.identity(), Force: force}
	})
}

// intervene sends an operator's command. Some operators force it at once, and some when they have waited for a while.
func (c *client) intervene(command func(force bool) machine.Op) {
	k := c.rng.IntN(6)
	c.submitCommand(command(k == 0), ignoreReply)
	c.repeatConfirmation()
	if k == 1 {
		c.afterLocal(randomDuration(c.rng, 0, 500*time.Millisecond), func() { c.submitCommand(command(true), ignoreReply) })
	}
}

// removeLeader acts as an operator, and ends or transfers a leadership, or ends the leader's session.
func (c *client) removeLeader(n locks.Name) {
	v, ok := c.w.witness.machine.Election(n, 0)
	if !ok || v.Record.Leader == nil {
		return
	}
	as := machine.Leadership{Name: n, Token: v.Record.Token}
	switch k := c.rng.IntN(5); {
	case k == 0:
		c.endSessionOf(v.Record.Leader.Claim.Session)
	case k < 3:
		c.intervene(func(force bool) machine.Op {
			return &machine.Resign{Leadership: as, Reason: operatorReason, By: c.identity(), Force: force}
		})
	default:
		if to := c.pickSuccessor(n); to != 0 {
			c.submitCommand(&machine.Transfer{Leadership: as, To: to, Reason: operatorReason, By: c.identity()}, ignoreReply)
		}
	}
}

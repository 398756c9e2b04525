package sim

import (
	"slices"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
)

// In runs with MultiLock, holders claim further locks under their grant. All clients follow the order of lockNames.

// claimNested claims locks that follow the held locks in the lock order. It later cancels that claim and releases the outer grant.
// It reports whether it made a claim.
func (b *belief) claimNested() bool {
	c, outer := b.by, slices.Index(lockNames[:], b.items[len(b.items)-1].Name)
	if c.w.settings.work&MultiLock == 0 || c.w.degraded != nil || outer < 0 || outer == len(lockNames)-1 {
		return false
	}
	op := &machine.Acquire{Under: []locks.Token{b.token}, Try: c.withProbability(0.2)}
	for _, n := range lockNames[outer+1:] {
		if len(op.Items) == 0 || c.withProbability(0.3) {
			op.Items = append(op.Items, locks.Item{Name: n, Mode: b.items[0].Mode})
		}
	}
	op.Any = len(op.Items) > 1 && c.withProbability(0.3)
	q := c.sendNew(op, &op.Request)
	c.afterLocal(randomDuration(c.rng, 0, c.maxHoldTime()/2), func() {
		cancel := &machine.Cancel{Claim: q}
		c.sendNew(cancel, &cancel.Request)
		if c.held == b {
			b.release()
		}
	})
	return true
}

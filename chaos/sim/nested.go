package sim

import (
	"slices"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
)

// In runs with Many, holders claim further locks under their grant. They all keep the order of lockNames.

// nest claims locks that come after those of a belief, cancels the claim after a while, and releases the outer grant. It reports
// whether it did.
func (b *belief) nest() bool {
	c, outer := b.by, slices.Index(lockNames[:], b.items[len(b.items)-1].Name)
	if c.w.set.work&Many == 0 || c.w.ailing != nil || outer < 0 || outer == len(lockNames)-1 {
		return false
	}
	op := &machine.Acquire{Under: []locks.Token{b.token}, Try: c.chance(0.2)}
	for _, n := range lockNames[outer+1:] {
		if len(op.Items) == 0 || c.chance(0.3) {
			op.Items = append(op.Items, locks.Item{Name: n, Mode: b.items[0].Mode})
		}
	}
	op.Any = len(op.Items) > 1 && c.chance(0.3)
	q := c.next(op, &op.Request)
	c.later(between(c.rng, 0, c.holding()/2), func() {
		cancel := &machine.Cancel{Claim: q}
		if c.next(cancel, &cancel.Request); c.held == b {
			b.release()
		}
	})
	return true
}

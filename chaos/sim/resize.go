package sim

import (
	"time"

	"github.com/conch-lock/conch/chaos/sim/invariants"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
)

const maxElasticCapacity = 6

// claimElastic returns an item for the elastic semaphore, and sometimes schedules a resize while the claim may still wait.
func (c *client) claimElastic() locks.Item {
	named := uint32(invariants.InitialCapacity)
	if c.withProbability(0.5) {
		named = c.w.witness.resizes.CurrentCapacity()
	}
	if c.withProbability(0.5) {
		op := &machine.Resize{Name: invariants.ResizableSemaphore, Capacity: uint32(1 + c.rng.IntN(maxElasticCapacity)), By: c.identity()}
		c.afterLocal(randomDuration(c.rng, 0, time.Second), func() { c.submitCommand(op, ignoreReply) })
	}
	return locks.Item{Name: invariants.ResizableSemaphore, Mode: locks.Permits, Permits: 1 + c.rng.Uint32N(named), Capacity: named}
}

// largestCapacity returns how many permits of a semaphore can ever be held together.
func largestCapacity(n locks.Name) uint32 {
	if n == invariants.ResizableSemaphore {
		return maxElasticCapacity
	}
	return invariants.InitialCapacity
}

package sim

import (
	"time"

	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/machine"
)

var (
	saidEnded  = coverage.Register("lost holder stopped, and said so")
	delayEnded = coverage.Register("lock delay ended by its holder")
)

// stopAndEndDelay makes a client stop its work under a lost lock or leadership, and then end the lock delay.
func (b *belief) stopAndEndDelay() {
	c := b.by
	c.afterLocal(randomDuration(c.rng, 0, 600*time.Millisecond), func() {
		c.w.cover(saidEnded)
		if b.election != "" {
			c.w.witness.delays.HolderStopped(b.election, b.token)
			op := &machine.Resign{Ended: true}
			op.Name, op.Token = b.election, b.token
			c.sendNew(op, &op.Request)
			return
		}
		for _, it := range b.items {
			c.w.witness.delays.HolderStopped(it.Name, b.token)
			op := &machine.Release{Name: it.Name, Token: b.newestToken(), Ended: true}
			c.sendNew(op, &op.Request)
		}
	})
}

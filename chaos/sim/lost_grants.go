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

// stop has a client stop what runs under a lock or leadership that it has lost, and then end the delay.
func (b *belief) stop() {
	c := b.by
	c.later(between(c.rng, 0, 600*time.Millisecond), func() {
		c.w.sometimes(saidEnded)
		if b.election != "" {
			c.w.witness.delays.HolderStopped(b.election, b.token)
			op := &machine.Resign{Ended: true}
			op.Name, op.Token = b.election, b.token
			c.next(op, &op.Request)
			return
		}
		for _, it := range b.items {
			c.w.witness.delays.HolderStopped(it.Name, b.token)
			op := &machine.Release{Name: it.Name, Token: b.newest(), Ended: true}
			c.next(op, &op.Request)
		}
	})
}

package sim

import (
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
)

// In runs with Keeping, clients keep their locks between tenures, and claims of several locks may be for any of them.

var (
	keptAgain = coverage.Register("tenure of a kept lock granted by its client")
	keptAsked = coverage.Register("kept lock given back for a waiting claim")
)

// vary makes a claim one for any of its locks, or one to keep its lock. That is mostly the client's favourite.
func (c *client) vary(op *machine.Acquire) {
	switch {
	case len(op.Items) > 1:
		op.Any = c.chance(0.7)
	case op.Items[0].Mode != locks.Permits:
		if op.Keep = true; !breakable(op.Items) && c.chance(0.8) {
			op.Items[0].Name = lockNames[c.id%len(lockNames)]
		}
	}
}

// newest is the token of the present or last tenure.
func (b *belief) newest() locks.Token { return b.token + locks.Token(b.again) }

// keep ends a tenure of a kept lock. The client rests, and then begins the next one or gives the lock back.
func (b *belief) keep() {
	c := b.by
	if b.idle = true; b.wanted || b.again == locks.TokenBlockSize-1 {
		b.release()
		return
	}
	c.later(between(c.rng, 0, c.holding()/4), func() {
		switch {
		case c.held != b:
		case c.local() >= c.deadline || c.chance(0.15):
			b.release()
		default:
			b.idle, b.again = false, b.again+1
			c.w.sometimes(keptAgain)
			c.w.witness.checkTenureToken(b)
			c.later(between(c.rng, 0, 50*time.Millisecond), func() {
				if c.held == b {
					b.keep()
				}
			})
		}
	})
}

// recalled takes the notice that a kept lock is wanted. The client answers late, or not at all.
func (c *client) recalled(id locks.ClaimID) {
	b := c.held
	if b == nil || id.Session != c.session || id.Sequence != b.claim || c.chance(0.2) {
		return
	}
	c.later(between(c.rng, 0, 150*time.Millisecond), func() {
		if b.wanted = true; c.held == b && b.idle {
			c.w.sometimes(keptAsked)
			b.release()
		} else if c.held == b {
			report := &api.WatchContentionRequest{Session: uint64(id.Session), Sequence: uint64(id.Sequence), InUse: true}
			c.connected().send(c.newCall("watch_contention", report, nil))
		}
	})
}

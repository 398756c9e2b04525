package sim

import (
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
)

// In runs with Caching, clients cache their locks between tenures, and a claim for several locks may ask for any one of them.

var (
	cachedLockReused   = coverage.Register("tenure of a kept lock granted by its client")
	cachedLockReturned = coverage.Register("kept lock given back for a waiting claim")
)

// addClaimOptions randomly changes a claim so that it asks for any one of its locks, or asks to cache its lock.
func (c *client) addClaimOptions(op *machine.Acquire) {
	switch {
	case len(op.Items) > 1:
		op.Any = c.withProbability(0.7)
	case op.Items[0].Mode != locks.Permits:
		op.Cache = true
		if !isBreakable(op.Items) && c.withProbability(0.8) {
			op.Items[0].Name = lockNames[c.id%len(lockNames)]
		}
	}
}

// newestToken returns the token of the current or most recent tenure.
func (b *belief) newestToken() locks.Token { return b.token + locks.Token(b.again) }

// cacheLock ends a tenure of a cached lock. After a pause, the client starts the next tenure or returns the lock.
func (b *belief) cacheLock() {
	c := b.by
	b.idle = true
	if b.wanted || b.again == locks.TokenBlockSize-1 {
		b.release()
		return
	}
	c.afterLocal(randomDuration(c.rng, 0, c.maxHoldTime()/4), func() {
		switch {
		case c.held != b:
		case c.localTime() >= c.deadline || c.withProbability(0.15):
			b.release()
		default:
			b.idle, b.again = false, b.again+1
			c.w.cover(cachedLockReused)
			c.w.witness.checkTenureToken(b)
			c.afterLocal(randomDuration(c.rng, 0, 50*time.Millisecond), func() {
				if c.held == b {
					b.cacheLock()
				}
			})
		}
	})
}

// handleRecall handles a request to return a cached lock. The client responds late, or not at all.
func (c *client) handleRecall(id locks.ClaimID) {
	b := c.held
	if b == nil || id.Session != c.session || id.Sequence != b.claim || c.withProbability(0.2) {
		return
	}
	c.afterLocal(randomDuration(c.rng, 0, 150*time.Millisecond), func() {
		b.wanted = true
		if c.held == b && b.idle {
			c.w.cover(cachedLockReturned)
			b.release()
		} else if c.held == b {
			report := &api.WatchContentionRequest{Session: uint64(id.Session), Sequence: uint64(id.Sequence), InUse: true}
			c.ensureStream().send(c.newCall("watch_contention", report, nil))
		}
	})
}

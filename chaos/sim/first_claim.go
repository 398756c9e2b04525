package sim

import (
	"fmt"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
)

// drawFirstClaim makes half of the sessions open together with a claim, in runs with an odd seed. The other runs have only
// clients that do not use first claims.
func (c *client) drawFirstClaim() {
	c.first = nil
	work := c.w.settings.work
	if c.w.cfg.Seed%2 == 0 || c.idle || work&Degradation != 0 || work&(Exclusive|Campaigns) == 0 || c.withProbability(0.5) {
		return
	}
	c.first = &pendingRequest{invoked: c.w.now, floor: c.w.witness.realTime.newest}
	try, wait := c.withProbability(0.25), uint64(c.rng.IntN(3000)+1)
	if try {
		wait = 0
	}
	if work&Exclusive == 0 || (work&Campaigns != 0 && c.withProbability(0.5)) {
		op := &machine.Campaign{Name: electionName(c.rng.IntN(electionCount)), Aging: 1000, Try: try, Wait: wait}
		op.Value = fmt.Appendf(nil, "client %d, life %d", c.id, c.sessionCount)
		c.items, c.first.op, c.first.request = nil, op, &op.Request
	} else {
		op := &machine.Acquire{Items: []locks.Item{{Name: lockNames[c.rng.IntN(len(lockNames))]}}, Try: try, Wait: wait}
		c.items, c.first.op, c.first.request = op.Items, op, &op.Request
	}
	c.opening.CreatedMillis, c.opening.FirstClaim = uint64(c.w.settings.epoch)+uint64(c.w.now/time.Millisecond)+1, c.first.op
}

// continueFirstClaim makes the first claim request 1 of the session that has just opened. If p is nil, the node has skipped the
// claim, and the client sends the claim by itself.
func (c *client) continueFirstClaim(p *machine.Reply) {
	a := c.first
	if a == nil || c.session == 0 { // the client may have given up the session at once, because the response came late
		return
	}
	c.sequence, c.open[1] = 1, a
	*a.request = machine.Request{Session: c.session, Sequence: 1}
	a.tries = 1 // a copy may have been applied
	c.trackClaim(1, a.op)
	if p == nil {
		c.sendWithRetries(1)
		return
	}
	c.markAnswered(1)
	c.handleReply(1, a, *p)
}

// repeatOpeningLate sometimes delivers another copy of the request that opened the previous session, as a paused node would.
func (c *client) repeatOpeningLate() {
	if op := c.opening; op != nil && op.FirstClaim != nil && c.withProbability(0.5) {
		c.afterLocal(randomDuration(c.rng, 0, 2*c.ttl), func() {
			c.sendUnary(c.w.nodeByID(c.randomNode()), c.commandCall(op, ignoreReply))
		})
	}
}

package sim

import (
	"slices"
	"time"

	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
)

var (
	saidEnded  = coverage.Register("lost holder stopped, and said so")
	delayEnded = coverage.Register("lock delay ended by its holder")
)

// loseGrant tells the client that it has lost its grant. The client works on for a while, but not beyond its deadline.
func (c *client) loseGrant() {
	b := c.held
	c.held, b.stopsBy = nil, c.trustedDeadline
	c.stopping = append(c.stopping, b)
	c.w.after(randomDuration(c.rng, 0, 600*time.Millisecond), func() { c.receive(b.stop) })
}

// reserveConfirmations gives each grant of the ending session a sequence number for its confirmation.
func (c *client) reserveConfirmations() {
	for _, b := range append(slices.Clip(c.stopping), c.confirmed) {
		if b != nil && b.session == c.session {
			c.sequence++
			b.confirmation = c.sequence
		}
	}
}

// stop ends the work under a lost grant. Most holders then confirm their stop, and some only close their session.
func (b *belief) stop() {
	c := b.by
	c.stopping = slices.DeleteFunc(c.stopping, func(other *belief) bool { return other == b })
	switch k := c.rng.IntN(10); {
	case k == 0:
	case k == 1 && b.session == c.session:
		c.closeSession()
	case k == 1:
		c.stopping = slices.DeleteFunc(c.stopping, func(other *belief) bool { return other.session == b.session })
		c.submitCommand(&machine.EndSession{Session: b.session, Why: locks.Closed}, ignoreReply)
	default:
		c.confirmed = b
		b.confirmStop()
	}
}

// repeatConfirmation repeats the client's last confirmation, which must not free the place of a later holder.
func (c *client) repeatConfirmation() {
	if c.confirmed != nil {
		c.confirmed.confirmStop()
	}
}

// confirmStop tells the cell that the work under a lost grant has ended.
func (b *belief) confirmStop() {
	c := b.by
	c.w.cover(saidEnded)
	send := func(op machine.Op, q *machine.Request) {
		if b.session == c.session {
			c.sendNew(op, q)
		} else if b.confirmation != 0 {
			*q = machine.Request{Session: b.session, Sequence: b.confirmation}
			b.confirmation = 0
			c.submitCommand(op, ignoreReply)
		}
	}
	if b.election != "" {
		op := &machine.Resign{Ended: true}
		op.Name, op.Token = b.election, b.token
		send(op, &op.Request)
		return
	}
	for _, it := range b.items {
		op := &machine.Release{Name: it.Name, Token: b.newestToken(), Ended: true}
		send(op, &op.Request)
	}
}

// isWorking reports whether the client may be working under a grant, even if the client is paused.
func (b *belief) isWorking() bool {
	c := b.by
	taken, _ := c.w.witness.losses.WasTaken(b.token)
	switch {
	case c.held != b:
		return c.localTime() < b.stopsBy
	case taken:
		return c.localTime() < c.trustedDeadline
	}
	return c.localTime() < c.deadline
}

// mayOverlap reports whether an operator has forced the end of a grant.
func (b *belief) mayOverlap() bool {
	_, forced := b.by.w.witness.losses.WasTaken(b.token)
	return forced
}

// wasTaken reports whether an operator or a candidate has ended the grant that owns a token.
func (c *client) wasTaken(t locks.Token) bool {
	taken, _ := c.w.witness.losses.WasTaken(t)
	return taken
}

// checkNoOverlap checks that no other client works under a grant that conflicts with a new one.
func (b *belief) checkNoOverlap() {
	c := b.by
	if !b.isWorking() {
		return
	}
	for _, other := range c.w.clients {
		for _, o := range append(slices.Clip(other.stopping), other.held) {
			if o != nil && other != c && o.isWorking() && beliefsConflict(b, o) && !b.mayOverlap() && !o.mayOverlap() {
				c.w.fail(Beliefs, "client %d has %v with token %d while client %d works under token %d",
					c.id, b.items, b.token, other.id, o.token)
			}
		}
	}
}

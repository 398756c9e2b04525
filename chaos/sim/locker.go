package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/conch-lock/conch/chaos/sim/invariants"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// belief is a client's belief that it holds a lock or leads an election.
type belief struct {
	by    *client
	claim sessions.Sequence
	items []locks.Item
	token locks.Token // the first one of its grant

	kept, idle, wanted bool // it has a block of tokens; no tenure is under way; it is to be given back
	again              int  // tenures that the client has granted

	election    locks.Name        // that it leads, which items has under a name that no lock has; empty: none
	proclaiming sessions.Sequence // its newest proclamation
}

// The names of locks: for claims of all modes, and for permits alone, of which a lock has one capacity.
var (
	lockNames   = [...]locks.Name{"lock-0", "lock-1", "lock-2", "lock-3"}
	permitNames = [...]locks.Name{"room-0", "room-1"}
)

// act claims something, unless the client holds something or waits.
func (c *client) act() {
	if c.waiting != 0 || c.held != nil || c.session == 0 {
		return
	}
	rng, work := c.rng, c.w.set.work
	var kinds []Work
	for _, k := range []Work{Exclusive, Shared, Permits, Many, Campaigns, Ailing} {
		if work&k != 0 {
			kinds = append(kinds, k)
		}
	}
	if len(kinds) == 0 {
		return
	}
	if work&Ailing == 0 && c.chance(0.01) {
		c.w.sometimes(sessionClosed)
		c.leaveCell()
		return
	}
	i := rng.IntN(len(lockNames))
	c.items = nil
	switch kinds[rng.IntN(len(kinds))] {
	case Campaigns:
		c.campaign()
		return
	case Exclusive:
		c.items = []locks.Item{{Name: lockNames[i], Mode: locks.Exclusive}}
		if c.chance(0.2) {
			c.items[0].Name = invariants.BreakableLock
			if work&Shared != 0 && c.chance(0.3) {
				c.items[0].Mode = locks.Shared
			}
		}
	case Ailing:
		c.items = []locks.Item{{Name: locks.Name(fmt.Sprint("own-", c.id)), Mode: locks.Exclusive}}
	case Shared:
		c.items = []locks.Item{{Name: lockNames[i], Mode: locks.Shared}}
	case Permits:
		c.items = []locks.Item{{
			Name: permitNames[rng.IntN(len(permitNames))], Mode: locks.Permits,
			Permits: uint32(rng.IntN(invariants.InitialCapacity) + 1), Capacity: invariants.InitialCapacity,
		}}
		if c.chance(0.4) {
			c.items[0] = c.claimElastic()
		}
	case Many:
		for _, n := range lockNames {
			if rng.IntN(2) == 0 || len(c.items) == 0 {
				mode := locks.Exclusive
				if work&Shared != 0 && rng.IntN(3) == 0 {
					mode = locks.Shared
				}
				c.items = append(c.items, locks.Item{Name: n, Mode: mode})
			}
		}
	}
	op := &machine.Acquire{Items: c.items}
	switch rng.IntN(4) {
	case 0:
		op.Try = true
	case 1:
		op.Wait = uint64(rng.IntN(3000) + 1)
	}
	if rng.IntN(8) == 0 || breakable(c.items) && c.chance(0.5) {
		op.Delay = uint64(rng.IntN(1000))
	}
	if work&Keeping != 0 {
		c.vary(op)
	}
	if !op.Any {
		op.Primary = uint8(c.id % len(op.Items))
	}
	c.stand(c.next(op, &op.Request), op)
}

// stand notes that a claim was made, and cancels it now and then.
func (c *client) stand(q sessions.Sequence, op machine.Op) {
	c.waiting = q
	c.wantBreak(q, op)
	if c.rng.IntN(6) == 0 {
		c.later(between(c.rng, time.Millisecond, 500*time.Millisecond), func() {
			if c.waiting == q {
				c.cancel(q)
			}
		})
	}
}

// cancel withdraws a claim, whatever has become of it.
func (c *client) cancel(q sessions.Sequence) {
	op := &machine.Cancel{Claim: q}
	c.waiting = 0
	c.next(op, &op.Request)
}

// granted takes the grant of the claim that waits, unless the client's own deadline has passed.
func (c *client) granted(g *machine.ClaimState) {
	if g.ID.Session != c.session || g.ID.Sequence != c.waiting {
		return
	}
	if c.local() >= c.deadline {
		c.begin()
		return
	}
	c.waiting = 0
	if a := c.open[g.ID.Sequence]; a != nil {
		c.w.check(RealTime, c.w.witness.floor.answered("a claim", g.Revision, a.floor))
		c.w.ailing.answered(a)
	}
	c.settle(g.ID.Sequence)
	c.w.witness.floor.seen(g.Revision)
	if known := c.w.witness.tokens.TokenOf(g.ID); known != g.Token {
		c.w.fail(Tokens, "client %d received token %d for claim %v, which has token %d", c.id, g.Token, g.ID, known)
	}
	b := &belief{by: c, claim: g.ID.Sequence, token: g.Token, kept: g.Kept}
	for _, it := range c.items {
		if slices.Contains(g.Names, it.Name) {
			b.items = append(b.items, it)
		}
	}
	if g.Election {
		b.election = g.Names[0]
		b.items = []locks.Item{{Name: locks.Name("leader of ") + b.election, Mode: locks.Exclusive}}
		c.w.witness.checkLeaderGrant(c, g)
	}
	c.held = b
	c.got++
	c.w.witness.checkTenureToken(b)
	for _, other := range c.w.clients { // also those that are paused
		if o := other.held; other != c && o != nil && other.local() < other.deadline && clash(b, o) {
			c.w.fail(Beliefs, "client %d has %v with token %d while client %d believes in it with token %d until %v",
				c.id, g.Names, g.Token, other.id, o.token, other.clock.real(other.deadline))
		}
	}
	most := c.holding()
	if c.w.ailing != nil {
		most = 100 * time.Millisecond
	}
	c.later(between(c.rng, 0, most), func() {
		switch {
		case c.held != b:
		case b.election != "":
			b.lead()
		case b.kept:
			b.keep()
		case !b.nest():
			b.release()
		}
	})
}

// holding bounds how long the client keeps what others wait for.
func (c *client) holding() time.Duration { return min(c.ttl, 5*time.Second) }

// clash reports whether two beliefs contradict each other. The witness adds up the permits of more than two.
func clash(a, b *belief) bool {
	if loose(a.election) || breakable(a.items) {
		return false
	}
	for _, x := range a.items {
		for _, y := range b.items {
			if x.Name == y.Name && (x.Mode == locks.Exclusive || y.Mode == locks.Exclusive ||
				x.Mode == locks.Permits && x.Permits+y.Permits > largestCapacity(x.Name)) {
				return true
			}
		}
	}
	return false
}

func (b *belief) release() {
	b.by.held = nil
	op := &machine.Release{Name: b.items[0].Name, Token: b.newest()}
	b.by.next(op, &op.Request)
}

// claim sends a claim for one lock once, and ignores the answer.
func (c *client) claim(x locks.Item, wait uint64) {
	c.sequence++
	q := machine.Request{Session: c.session, Sequence: c.sequence, Acked: c.acked}
	c.submit(&machine.Acquire{Request: q, Items: []locks.Item{x}, Wait: wait}, ignore)
}

// crowd queues up more than a thousand claims for one lock, or has hundreds share it.
func (c *client) crowd() {
	if a := c.w.ailing; a != nil {
		a.hoard.gather(c)
		return
	}
	if c.life > 3 {
		return
	}
	n, how := 1100, locks.Item{Name: "crowd", Mode: locks.Exclusive}
	if c.chance(0.5) {
		n, how.Mode = 300, locks.Shared
	}
	for range n {
		c.claim(how, uint64(500+c.rng.IntN(3000)))
	}
}

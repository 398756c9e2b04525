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
	by      *client
	session sessions.ID
	claim   sessions.Sequence
	items   []locks.Item
	token   locks.Token // the grant's first token

	kept, idle, wanted bool // the lock is cached; no tenure is in progress; the lock was recalled
	again              int  // the number of tenures that the client started from its cache

	stopsBy      time.Duration     // when the work under a lost grant ends at the latest, by the client's clock
	confirmation sessions.Sequence // the number with which it confirms its stop after it has left the session

	election    locks.Name        // the election that the client leads, or ""; items has it under a name that no lock has
	proclaiming sessions.Sequence // its newest proclamation
}

// The names of locks: for claims of all modes, and for permits alone, of which a lock has one capacity.
var (
	lockNames   = [...]locks.Name{"lock-0", "lock-1", "lock-2", "lock-3"}
	permitNames = [...]locks.Name{"room-0", "room-1"}
)

// claimIfIdle makes a new claim, unless the client holds a lock or is waiting.
func (c *client) claimIfIdle() {
	if c.waiting != 0 || c.held != nil || c.session == 0 {
		return
	}
	rng, work := c.rng, c.w.settings.work
	var kinds []Work
	for _, k := range []Work{Exclusive, Shared, Permits, MultiLock, Campaigns, Degradation} {
		if work&k != 0 {
			kinds = append(kinds, k)
		}
	}
	if len(kinds) == 0 {
		return
	}
	if work&Degradation == 0 && c.withProbability(0.01) {
		c.w.cover(sessionClosed)
		c.closeSession()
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
		if c.withProbability(0.2) {
			c.items[0].Name = invariants.BreakableLock
			if work&Shared != 0 && c.withProbability(0.3) {
				c.items[0].Mode = locks.Shared
			}
		}
	case Degradation:
		c.items = []locks.Item{{Name: locks.Name(fmt.Sprint("own-", c.id)), Mode: locks.Exclusive}}
	case Shared:
		c.items = []locks.Item{{Name: lockNames[i], Mode: locks.Shared}}
	case Permits:
		c.items = []locks.Item{{
			Name: permitNames[rng.IntN(len(permitNames))], Mode: locks.Permits,
			Permits: uint32(rng.IntN(invariants.InitialCapacity) + 1), Capacity: invariants.InitialCapacity,
		}}
		if c.withProbability(0.4) {
			c.items[0] = c.claimElastic()
		}
	case MultiLock:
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
	if rng.IntN(8) == 0 || (isBreakable(c.items) && c.withProbability(0.5)) {
		op.Delay = uint64(rng.IntN(1000))
	}
	if work&Caching != 0 {
		c.addClaimOptions(op)
	}
	if !op.Any {
		op.Primary = uint8(c.id % len(op.Items))
	}
	c.trackClaim(c.sendNew(op, &op.Request), op)
}

// trackClaim records a new claim, and sometimes schedules its cancellation.
func (c *client) trackClaim(q sessions.Sequence, op machine.Op) {
	c.waiting = q
	c.maybeIntervene(q, op)
	c.maybeInterruptClaim(q)
	if c.rng.IntN(6) == 0 {
		c.afterLocal(randomDuration(c.rng, time.Millisecond, 500*time.Millisecond), func() {
			if c.waiting == q {
				c.cancelClaim(q)
			}
		})
	}
}

// cancelClaim cancels a claim, even if the claim has already been granted or has ended.
func (c *client) cancelClaim(q sessions.Sequence) {
	op := &machine.Cancel{Claim: q}
	c.waiting = 0
	c.sendNew(op, &op.Request)
}

// handleGrant handles the grant of the waiting claim, unless the client's own deadline has passed.
func (c *client) handleGrant(g *machine.ClaimState) {
	if g.ID.Session != c.session || g.ID.Sequence != c.waiting {
		return
	}
	if c.localTime() >= c.deadline {
		c.restartSession()
		return
	}
	c.waiting = 0
	if a := c.open[g.ID.Sequence]; a != nil {
		c.w.check(RealTime, c.w.witness.realTime.checkResponse("a claim", g.Revision, a.floor))
		c.w.degraded.recordLatency(a)
	}
	c.markAnswered(g.ID.Sequence)
	c.w.witness.realTime.recordSeen(g.Revision)
	if known := c.w.witness.tokens.TokenOf(g.ID); known != g.Token {
		c.w.fail(Tokens, "client %d received token %d for claim %v, which has token %d", c.id, g.Token, g.ID, known)
	}
	b := &belief{by: c, session: c.session, claim: g.ID.Sequence, token: g.Token, kept: g.Cached}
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
	c.grantCount++
	c.w.witness.checkTenureToken(b)
	b.checkNoOverlap()
	most := c.maxHoldTime()
	if c.w.degraded != nil {
		most = 100 * time.Millisecond
	}
	c.afterLocal(randomDuration(c.rng, 0, most), func() {
		switch {
		case c.held != b:
		case b.election != "":
			b.actAsLeader()
		case b.kept:
			b.cacheLock()
		case !b.claimNested():
			b.release()
		}
	})
}

// maxHoldTime returns the longest time for which the client holds a lock.
func (c *client) maxHoldTime() time.Duration { return min(c.ttl, 5*time.Second) }

// beliefsConflict reports whether two clients' beliefs contradict each other. HolderChecker adds up the permits of more than two
// holders.
func beliefsConflict(a, b *belief) bool {
	for _, x := range a.items {
		for _, y := range b.items {
			if x.Name == y.Name && (x.Mode == locks.Exclusive || y.Mode == locks.Exclusive ||
				(x.Mode == locks.Permits && x.Permits+y.Permits > largestCapacity(x.Name))) {
				return true
			}
		}
	}
	return false
}

func (b *belief) release() {
	b.by.held = nil
	op := &machine.Release{Name: b.items[0].Name, Token: b.newestToken()}
	b.by.sendNew(op, &op.Request)
}

// sendClaimOnce sends a claim for one lock without retries, and ignores the reply.
func (c *client) sendClaimOnce(x locks.Item, wait uint64) {
	c.sequence++
	q := machine.Request{Session: c.session, Sequence: c.sequence, Acked: c.acked}
	c.submitCommand(&machine.Acquire{Request: q, Items: []locks.Item{x}, Wait: wait}, ignoreReply)
}

// createCrowd queues more than a thousand claims for one lock, or makes hundreds of claims share the lock.
func (c *client) createCrowd() {
	if a := c.w.degraded; a != nil {
		a.largeSession.acquireLocks(c)
		return
	}
	if c.sessionCount > 3 {
		return
	}
	n, how := 1100, locks.Item{Name: "crowd", Mode: locks.Exclusive}
	if c.withProbability(0.5) {
		n, how.Mode = 300, locks.Shared
	}
	for range n {
		c.sendClaimOnce(how, uint64(500+c.rng.IntN(3000)))
	}
}

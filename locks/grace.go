package locks

import (
	"math/bits"

	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/sessions"
)

// The table does not know whether a cached lock is idle. From level 5 on, a try-lock or a claim with a short timeout gets a
// grace period if only cached locks block it: the claim waits up to MaxGrace for the caching clients to respond, whatever their
// latency. The grace period ends as soon as a client reports that it is using the lock ([Table.InUse]), or another claim is
// granted the lock.

// MaxGrace is how long a claim waits for the client of a cached lock to respond.
const MaxGrace = 2 * sessions.Second

// gracePeriod is the extra time that a claim waits for clients to return their cached locks.
type gracePeriod struct {
	originalDeadline sessions.Time // the deadline that the claim would have without the grace period
	pendingParts     uint64        // a bit for each part whose cached lock may still turn out to be idle; 0 means no grace period
}

// gracePeriodFor returns the grace period for a request that is about to be queued.
func (t *Table) gracePeriodFor(at Step, q *Request) gracePeriod {
	if !at.Level5 || q.Wait == 0 || q.Wait >= MaxGrace {
		return gracePeriod{}
	}
	g := gracePeriod{originalDeadline: at.Now + q.Wait}
	for i, it := range q.Items {
		switch l := t.Get(it.Name); {
		case t.available(q, it):
		case l.isCached() && (l.tail == nil || t.gracePeriods[l.tail.claim].pendingParts&l.tail.graceBit() != 0):
			g.pendingParts |= 1 << i
		case !q.Any:
			return gracePeriod{}
		}
	}
	return g
}

// graceBit returns the bit that represents this part in gracePeriod.pendingParts.
func (p *claimPart) graceBit() uint64 {
	i := 0
	for &p.claim.parts[i] != p {
		i++
	}
	return 1 << i
}

// setGrace replaces the grace period of a queued claim.
func (t *Table) setGrace(c *Claim, g gracePeriod) {
	count := func(parts uint64, by int32) {
		for ; parts != 0; parts &= parts - 1 {
			c.parts[bits.TrailingZeros64(parts)].lock.graceWaiters += by
		}
	}
	count(t.gracePeriods[c].pendingParts, -1)
	count(g.pendingParts, 1)
	if g.pendingParts == 0 {
		delete(t.gracePeriods, c)
	} else {
		t.gracePeriods[c] = g
	}
}

// AwaitsReturn reports whether the claim holds a cached lock that another claim is waiting for in its grace period.
func (c *Claim) AwaitsReturn() bool { return c.IsCached() && c.parts[0].lock.graceWaiters > 0 }

// InUse records a client's report that the cached lock of grant c is in use, which ends the grace periods of the lock's waiters.
func (t *Table) InUse(at Step, c *Claim) {
	if c.AwaitsReturn() {
		t.endGrace(at, c.parts[0].lock)
	}
}

// endGrace ends the grace periods that waiters have for the cached lock l. A claim for any of several locks keeps its grace
// period for its other locks.
func (t *Table) endGrace(at Step, l *Lock) {
	for p := l.head; l.graceWaiters > 0; p = p.next {
		c, g := p.claim, t.gracePeriods[p.claim]
		if g.pendingParts&p.graceBit() == 0 {
			continue
		}
		g.pendingParts &^= p.graceBit()
		if !c.anyOf || g.pendingParts == 0 {
			g.pendingParts, c.Deadline = 0, min(c.Deadline, max(g.originalDeadline, at.Now))
			t.deadlines.Fix(c)
		}
		t.setGrace(c, g)
		t.rewritten = append(t.rewritten, c)
	}
}

func (g gracePeriod) append(b []byte) []byte {
	return record.AppendUint(record.AppendInt(b, g.originalDeadline), g.pendingParts)
}

// readGrace decodes the grace period of a claim that has the given number of parts.
func readGrace(r *record.Reader, parts int) gracePeriod {
	g := gracePeriod{originalDeadline: readDuration(r), pendingParts: r.Uint()}
	if g.pendingParts == 0 || bits.Len64(g.pendingParts) > parts {
		r.Fail("a grace period for the locks %b of %d", g.pendingParts, parts)
	}
	return g
}

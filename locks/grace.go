package locks

import (
	"math/bits"

	"github.com/conch-lock/conch/record"
	"github.com/conch-lock/conch/sessions"
)

// The table does not know whether a cached lock is idle. From level 5 on, a claim with a short wait, or none, gets a grace period
// if only cached locks are in its way: it waits up to MaxGrace for their clients, however far away these are. The grace period
// ends as soon as a client reports that it uses the lock ([Table.InUse]), or another claim is granted the lock.

// MaxGrace is how long a claim waits for the client of a cached lock to respond.
const MaxGrace = 2 * sessions.Second

// grace is the grace period of a waiting claim.
type grace struct {
	deadline sessions.Time // of the claim without the grace period
	pending  uint64        // a bit for each part whose cached lock may still turn out to be idle; 0: no grace period
}

// graceOf returns the grace period of a request that is about to be queued.
func (t *Table) graceOf(at Step, q *Request) grace {
	if !at.Level5 || q.Wait == 0 || q.Wait >= MaxGrace {
		return grace{}
	}
	g := grace{deadline: at.Now + q.Wait}
	for i, it := range q.Items {
		switch l := t.byName[it.Name]; {
		case t.available(q, it):
		case l.cached() && (l.tail == nil || t.graces[l.tail.claim].pending&l.tail.bit() != 0):
			g.pending |= 1 << i
		case !q.Any:
			return grace{}
		}
	}
	return g
}

// bit is the bit of the part in grace.pending.
func (p *part) bit() uint64 {
	i := 0
	for &p.claim.parts[i] != p {
		i++
	}
	return 1 << i
}

// setGrace replaces the grace period of a queued claim.
func (t *Table) setGrace(c *Claim, g grace) {
	count := func(parts uint64, by int32) {
		for ; parts != 0; parts &= parts - 1 {
			c.parts[bits.TrailingZeros64(parts)].lock.pending += by
		}
	}
	count(t.graces[c].pending, -1)
	if count(g.pending, 1); g.pending == 0 {
		delete(t.graces, c)
	} else {
		t.graces[c] = g
	}
}

// AwaitsReturn reports whether a claim in its grace period waits for the cached lock of a grant.
func (c *Claim) AwaitsReturn() bool { return c.Kept() && c.parts[0].lock.pending > 0 }

// InUse takes the report that the cached lock of a grant is not idle.
func (t *Table) InUse(at Step, c *Claim) {
	if c.AwaitsReturn() {
		t.endGrace(at, c.parts[0].lock)
	}
}

// endGrace stops the waiters of a lock from waiting for its return. A claim for any of several locks keeps its grace period for
// the others.
func (t *Table) endGrace(at Step, l *Lock) {
	for p := l.head; l.pending > 0; p = p.next {
		c, g := p.claim, t.graces[p.claim]
		if g.pending&p.bit() == 0 {
			continue
		}
		if g.pending &^= p.bit(); !c.any || g.pending == 0 {
			g.pending, c.Deadline = 0, min(c.Deadline, max(g.deadline, at.Now))
			t.deadlines.Fix(c)
		}
		t.setGrace(c, g)
		t.rewritten = append(t.rewritten, c)
	}
}

func (g grace) append(b []byte) []byte {
	return record.AppendUint(record.AppendInt(b, g.deadline), g.pending)
}

// readGrace reads the grace period of a claim with a number of parts.
func readGrace(r *record.Reader, parts int) grace {
	g := grace{deadline: readDuration(r), pending: r.Uint()}
	if g.pending == 0 || bits.Len64(g.pending) > parts {
		r.Fail("a grace period for the locks %b of %d", g.pending, parts)
	}
	return g
}

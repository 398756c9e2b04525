package locks

import (
	"github.com/conch-lock/conch/record"
	"github.com/conch-lock/conch/sessions"
)

// A claim with Request.Keep can be granted a block of tokens. Its client then keeps the lock between uses, and numbers its
// tenures from the block. The table knows only the grant: each token of the block names it.

const (
	// Block is how many tokens the grant of a kept lock has.
	Block = 256
	// Yield is how long a claim that does not want to wait gives clients to return the locks that they keep. See also MaxGrace.
	Yield = 100 * sessions.Millisecond
)

// marks are what few claims have. They take one byte together.
type marks uint8

const (
	wantsBlock marks = 1 << iota // it waits, and asks to keep its lock
	hasBlock                     // it was granted a block
	brief                        // it does not want to wait, and is queued for Yield
	unused                       // it is being cancelled, and its caller never held its locks
	sole                         // it has ended, and alone left its locks a delay of its own length
)

// Kept reports whether the claim was granted a block of tokens, so that its lock may be idle.
func (c *Claim) Kept() bool { return c.marks&hasBlock != 0 }

// Tokens is how many tokens a granted claim has, from its Token on.
func (c *Claim) Tokens() int {
	if c.Kept() {
		return Block
	}
	return 1
}

// Brief reports whether the claim does not want to wait, and was queued only because its locks are kept.
func (c *Claim) Brief() bool { return c.marks&brief != 0 }

// Kept reports whether the tenure had a block of tokens, so that its length includes idle time.
func (t Tenure) Kept() bool { return t.Used > 0 }

// Newest is the last token that the tenure can have used.
func (t Tenure) Newest() Token { return t.Token + Token(max(1, t.Used)) - 1 }

// draw gives a claim that is being granted its tokens. It gets a block only with proof that the lock stays with its session: that
// has released it last, and no other claim waits. So clients that alternate never keep a lock.
func (t *Table) draw(at Step, c *Claim) {
	l, wants := c.parts[0].lock, c.marks&wantsBlock != 0
	c.Token, c.marks = *t.token+1, 0
	if wants && l.waiting == 1 && l.last.Session == c.ID.Session && l.last.Ended == Released && *t.token+Block <= at.Ceiling {
		c.marks = hasBlock
	}
	*t.token += Token(c.Tokens())
}

// Yields reports whether a request that does not want to wait is queued all the same: only kept locks are in its way, which may
// be idle.
func (t *Table) Yields(q *Request) bool {
	if !q.Try || t.Free(q) {
		return false
	}
	for _, it := range q.Items {
		if (t.available(q, it) || t.byName[it.Name].yields()) == q.Any {
			return q.Any
		}
	}
	return !q.Any
}

// yields reports whether the lock is cached, and its last waiter, if any, is a try.
func (l *Lock) yields() bool { return l.cached() && (l.tail == nil || l.tail.claim.Brief()) }

// cached reports whether all holders of the lock keep it between uses, and no delay is running.
func (l *Lock) cached() bool {
	for _, p := range l.holders {
		if !p.claim.Kept() {
			return false
		}
	}
	return len(l.holders) > 0 && l.delayed == 0
}

// InTheWay is the refusal of a brief claim whose time is over.
func (t *Table) InTheWay(c *Claim) *Refusal {
	for _, it := range c.Items() {
		if l := t.byName[it.Name]; l != nil && !l.open(it, c.weight()) {
			return t.refusal(l, ErrHeld, "")
		}
	}
	return &Refusal{Err: ErrHeld, Name: c.First(), Position: 1}
}

// wanted reports the holders of the locks for which a new claim is the only one that waits.
func (c *Claim) wanted(to Sink) {
	for i := range c.parts {
		if l := c.parts[i].lock; l.waiting == 1 {
			for _, p := range l.holders {
				to.Wanted(p.claim)
			}
		}
	}
}

// appendTokenCount adds to a block of fields how many tokens a holder or tenure has.
func appendTokenCount(block []byte, n uint16) []byte {
	var value [3]byte
	return record.AppendField(block, record.TokenBlock, record.AppendUint(value[:0], uint64(n)))
}

func readTokenCount(r *record.Reader) uint16 {
	n := r.Uint()
	if n < 1 || n > Block {
		r.Fail("a block of %d tokens: 1 to %d are known", n, Block)
	}
	return uint16(n)
}

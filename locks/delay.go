package locks

import (
	"slices"

	"github.com/conch-lock/conch/record"
	"github.com/conch-lock/conch/sessions"
)

// After a tenure, a lock stays closed for its lock delay and for the rest of its Hold.Least. The lock delay protects against a
// holder that may still be working, so only that holder can end it. The surplus, which is the time beyond the lock delay,
// can be ended by an operator from level 5 on.

// delay keeps a lock closed until a time.
func (t *Table) delay(l *Lock, until sessions.Time) {
	if l.delayed = until; l.delay < 0 {
		t.delays.Push(l)
	} else {
		t.delays.Fix(l)
	}
}

// undelay ends the delay of a lock.
func (t *Table) undelay(at Step, l *Lock) {
	t.open(l)
	t.pump(at)
}

// open is undelay without the grants that follow.
func (t *Table) open(l *Lock) {
	t.setSurplus(l, 0)
	t.delays.Remove(l)
	l.delayed = 0
	t.change(l)
	t.touch(l)
}

// setSurplus notes how much of the delay after the last tenure of a lock is due to its Hold.Least alone.
func (t *Table) setSurplus(l *Lock, surplus sessions.Duration) {
	switch token := l.last.Token; {
	case l.surplus == 0 && surplus > 0:
		t.surpluses[token] = append(t.surpluses[token], l)
	case l.surplus > 0 && surplus == 0:
		if t.surpluses[token] = slices.DeleteFunc(t.surpluses[token], func(o *Lock) bool { return o == l }); len(t.surpluses[token]) == 0 {
			delete(t.surpluses, token)
		}
	}
	l.surplus = uint32(surplus)
}

// EndSurplus ends the rest of the Hold.Least of the last tenure of a lock, for all locks of that tenure. A lock delay remains.
// It returns the tenure; ok is false if token is not its token, or the lock has no surplus.
func (t *Table) EndSurplus(at Step, n Name, token Token) (last Tenure, ok bool) {
	l := t.byName[n]
	if l == nil || l.surplus == 0 || l.last.Token != token {
		return Tenure{}, false
	}
	last = l.last
	for _, l := range slices.Clone(t.surpluses[token]) {
		until := l.delayed - sessions.Duration(l.surplus)
		if until <= at.Now {
			t.open(l)
			continue
		}
		t.setSurplus(l, 0)
		t.delay(l, until)
		t.change(l)
	}
	t.pump(at)
	return last, true
}

// AppendSurplus adds a surplus to a block of fields, unless it is 0.
func AppendSurplus(block []byte, surplus sessions.Duration) []byte {
	if surplus == 0 {
		return block
	}
	return record.AppendField(block, record.DelaySurplus, record.AppendInt(nil, surplus))
}

// ReadSurplus reads the field of AppendSurplus, for a delay that ends at a time.
func ReadSurplus(r *record.Reader, delayed sessions.Time) sessions.Duration {
	surplus := readDuration(r)
	if surplus < 1 || surplus > min(MaxDelay, delayed) {
		r.Fail("a surplus of %d µs in a delay until %d", surplus, delayed)
	}
	return surplus
}

// FirstToken returns the first token of a block, if token is of the block whose tenure has delayed the lock. Otherwise it
// returns token.
func (t *Table) FirstToken(n Name, token Token) Token {
	if l := t.byName[n]; l != nil && l.delayed != 0 && l.last.Token <= token && token <= l.last.Newest() {
		return l.last.Token
	}
	return token
}

// EndDelay ends the delay that a claim has left its locks, if it was [Claim.Sole]. So it is the holder's word that it cannot
// act any more. ok is false if the delay is over.
func (t *Table) EndDelay(at Step, n Name, token Token) (ok bool) {
	l := t.byName[n]
	if l == nil || l.delayed == 0 || l.last.Token != token {
		return false
	}
	t.undelay(at, l)
	return true
}

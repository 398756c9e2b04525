package locks

import (
	"slices"

	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/sessions"
)

// After a tenure ends, the lock stays unavailable for its lock delay and for the rest of its minimum hold time (Hold.Min). The
// lock delay protects against a former holder that may still be working, so only that holder can end it early. The surplus is
// the remaining minimum hold time beyond the lock delay. From level 5 on, an operator can end the surplus.

// setDelay makes a lock unavailable until the given time.
func (t *Table) setDelay(l *Lock, until sessions.Time) {
	l.delayedUntil = until
	if l.delayHeapIndex < 0 {
		t.delays.Push(l)
	} else {
		t.delays.Fix(l)
	}
}

// endDelayAndGrant ends the delay of a lock, and grants the lock to eligible waiters.
func (t *Table) endDelayAndGrant(at Step, l *Lock) {
	t.clearDelay(l)
	t.grantEligible(at)
}

// clearDelay ends the delay of a lock without granting the lock to waiters.
func (t *Table) clearDelay(l *Lock) {
	t.setSurplus(l, 0)
	t.delays.Remove(l)
	l.delayedUntil = 0
	t.markChanged(l)
	t.scheduleRecheck(l)
}

// setSurplus records how much of a lock's current delay is due only to the minimum hold time (Hold.Min) of its last tenure.
func (t *Table) setSurplus(l *Lock, surplus sessions.Duration) {
	switch token := l.lastTenure.Token; {
	case l.minHoldSurplus == 0 && surplus > 0:
		t.minHoldDelays[token] = append(t.minHoldDelays[token], l)
	case l.minHoldSurplus > 0 && surplus == 0:
		t.minHoldDelays[token] = slices.DeleteFunc(t.minHoldDelays[token], func(o *Lock) bool { return o == l })
		if len(t.minHoldDelays[token]) == 0 {
			delete(t.minHoldDelays, token)
		}
	}
	l.minHoldSurplus = uint32(surplus)
}

// EndSurplus cancels the remaining minimum hold time (Hold.Min) of a lock's last tenure, on all locks of that tenure. Any lock
// delay remains. It returns the tenure; ok is false if token does not match the tenure or the lock has no surplus.
func (t *Table) EndSurplus(at Step, n Name, token Token) (last Tenure, ok bool) {
	l := t.Get(n)
	if l == nil || l.minHoldSurplus == 0 || l.lastTenure.Token != token {
		return Tenure{}, false
	}
	last = l.lastTenure
	for _, l := range slices.Clone(t.minHoldDelays[token]) {
		until := l.delayedUntil - sessions.Duration(l.minHoldSurplus)
		if until <= at.Now {
			t.clearDelay(l)
			continue
		}
		t.setSurplus(l, 0)
		t.setDelay(l, until)
		t.markChanged(l)
	}
	t.grantEligible(at)
	return last, true
}

// AppendSurplus appends a DelaySurplus field to a block of optional fields, unless surplus is 0.
func AppendSurplus(block []byte, surplus sessions.Duration) []byte {
	if surplus == 0 {
		return block
	}
	return record.AppendField(block, record.DelaySurplus, record.AppendInt(nil, surplus))
}

// ReadSurplus decodes the field written by AppendSurplus, and validates it against delayed, the end of the lock's delay.
func ReadSurplus(r *record.Reader, delayed sessions.Time) sessions.Duration {
	surplus := readDuration(r)
	if surplus < 1 || surplus > min(MaxDelay, delayed) {
		r.Fail("a surplus of %d µs in a delay until %d", surplus, delayed)
	}
	return surplus
}

// FirstToken maps any token of a cached lock's token block to the first token of the block, if that block's tenure caused the
// lock's current delay. Otherwise it returns token unchanged.
func (t *Table) FirstToken(n Name, token Token) Token {
	if l := t.Get(n); l != nil && l.delayedUntil != 0 && l.lastTenure.Token <= token && token <= l.lastTenure.Newest() {
		return l.lastTenure.Token
	}
	return token
}

// EndDelay ends a lock delay early, because the former holder confirms that it has stopped working. The holder's claim must have
// been the only cause of the delay ([Claim.Sole]). ok is false if the delay is already over.
func (t *Table) EndDelay(at Step, n Name, token Token) (ok bool) {
	l := t.Get(n)
	if l == nil || l.delayedUntil == 0 || l.lastTenure.Token != token {
		return false
	}
	t.endDelayAndGrant(at, l)
	return true
}

// ExtendDelays adds extra to the lock delay of each claim of a session. It rewrites no record, so the same step must end the session.
func (t *Table) ExtendDelays(id sessions.ID, extra sessions.Duration) {
	for c := range t.ClaimsOf(id) {
		t.wake(c.parts[0].lock)
		c.Delay += extra
	}
}

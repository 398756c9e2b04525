package locks

import (
	"slices"

	"github.com/conch-lock/conch/sessions"
)

// Position returns the 1-based queue position of a waiting claim. For a multi-lock claim this is its worst position among its
// queues, and for a claim for any of several locks its best position.
func (t *Table) Position(c *Claim) int {
	position := 0
	for i := range c.parts {
		in := c.parts[i].lock.position(&c.parts[i])
		if i == 0 || (in > position) != c.anyOf {
			position = in
		}
	}
	return position
}

// Claims calls f for each claim of a session in order of acceptance.
func (t *Table) Claims(id sessions.ID, f func(*Claim)) {
	for c := range t.ClaimsOf(id) {
		f(c)
	}
}

// WaitingOrCached is like Claims, but skips the grants that are not cached. It reads no parked lock.
func (t *Table) WaitingOrCached(id sessions.ID, f func(*Claim)) {
	for c := t.bySession[id].first; c != nil; c = c.nextInSession {
		if !c.Granted() || c.IsCached() {
			f(c)
		}
	}
}

// Oldest returns a session's oldest claims, just enough to cover the given number of items, or all claims if they cover fewer.
func (t *Table) Oldest(id sessions.ID, items int) (l []*Claim) {
	for c := range t.ClaimsOf(id) {
		if items <= 0 {
			break
		}
		l = append(l, c)
		items -= len(c.parts)
	}
	return l
}

// LastOrder returns the Claim.Order of the most recently accepted claim.
func (t *Table) LastOrder() uint64 { return t.lastOrder }

// LockedCount is how many locks have holders.
func (t *Table) LockedCount() int { return t.lockedCount }

// WaitingCount is how many claims wait in all queues.
func (t *Table) WaitingCount() int { return t.waitingCount }

// Names returns the sorted names of the locks for which keep returns true. It scans the whole table.
func (t *Table) Names(keep func(Name) bool) []Name {
	var l []Name
	for n := range t.allNames {
		if keep(n) {
			l = append(l, n)
		}
	}
	slices.Sort(l)
	return l
}

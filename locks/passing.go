package locks

import (
	"cmp"
	"slices"
)

// From level 5 on, a claim passes the waiters that are blocked by the grants in its Request.Under. Its caller keeps these grants
// until the claim is granted, so the claim and the waiters would otherwise wait for each other for ever.
//
// A waiter is blocked by a grant if the wait-for graph has a path from the waiter to the grant. The edges lead
//
//   - from a waiter to the holders of each lock that does not admit it,
//   - from a waiter to the waiters ahead of it, and
//   - from a holder to the claims that wait under its grant.
//
// All waiters of a lock wait for the first one, so a claim passes either the whole queue or none of it. Queues are never
// reordered: passing is decided at the moment of the grant, and leaves no state behind.
//
// A cycle that has an edge between waiters is resolved by passing. Only a cycle of holders is a deadlock.

// maxPassSearch limits the cost of all searches of one step, in the units of maxSearch. Past either limit, a claim keeps
// its place until its lock changes again.
const maxPassSearch = 50 * maxSearch

// maxSkip is how many single-lock waiters a search skips before it turns to other paths.
const maxSkip = 64

// blockerSearch is a breadth-first search of the wait-for graph. Its nodes are places in queues.
type blockerSearch struct {
	t    *Table
	goal []Token // the search stops at a holder with one of these tokens
	left int     // of maxSearch

	places  []*part // reached, in order
	seen    map[*part]bool
	blocked map[*Lock]bool // whose holders were reached
	nested  []*Claim       // reached claims that wait under the grants of these holders
}

func (t *Table) newBlockerSearch(goal []Token) *blockerSearch {
	return &blockerSearch{t: t, goal: goal, left: maxSearch, seen: map[*part]bool{}, blocked: map[*Lock]bool{}}
}

// run searches from the places that were added, and reports whether it reached the goal.
func (s *blockerSearch) run() bool {
	for i := 0; i < len(s.places) && s.left > 0; i++ {
		if s.visit(s.places[i]) {
			return true
		}
	}
	return false
}

// cost is how much of maxSearch was used.
func (s *blockerSearch) cost() int { return maxSearch - s.left }

func (s *blockerSearch) add(p *part) {
	if !s.seen[p] {
		s.seen[p] = true
		s.places = append(s.places, p)
	}
}

func (s *blockerSearch) addClaim(c *Claim) {
	for i := range c.parts {
		s.add(&c.parts[i])
	}
	s.left -= len(c.parts)
}

// visit follows the edges of a place. A claim for any of several locks delays a queue only as long as that lock is unavailable,
// so its other places are not followed.
func (s *blockerSearch) visit(p *part) (found bool) {
	s.left -= followed
	l := p.lock
	if s.visitHolders(p) {
		return true
	}
	if p.claim.joint() {
		s.addClaim(p.claim)
	}
	s.add(l.head)
	if l.joint == 0 && l.delayed == 0 { // the first waiter waits for the holders, and so do all others
		return false
	}
	ahead := p.prev
	for n := 0; ahead != nil && !ahead.claim.joint() && n < maxSkip; n, ahead = n+1, ahead.prev {
		if s.left--; s.visitHolders(ahead) {
			return true
		}
	}
	if ahead != nil {
		s.add(ahead)
	}
	return false
}

// visitHolders follows the edges from a place to the holders of its lock. Holders of permits block a claim together.
func (s *blockerSearch) visitHolders(p *part) (found bool) {
	l := p.lock
	if l.fits(p.item, p.claim.weight()) || s.blocked[l] {
		return false
	}
	s.blocked[l] = true
	for _, token := range s.goal {
		if i, ok := l.find(token); ok && l.holders[i].claim.Token == token {
			return true
		}
	}
	for _, h := range l.holders {
		s.left--
		for _, c := range s.t.waits[h.claim.Token] {
			if s.left <= 0 {
				return false
			}
			s.nested = append(s.nested, c)
			s.addClaim(c)
		}
	}
	return false
}

// joint reports whether the claim waits for several locks together.
func (c *Claim) joint() bool { return len(c.parts) > 1 && !c.any }

// queueBlockedBy reports whether the waiters of a lock are blocked by one of the grants, and what the search cost.
func (t *Table) queueBlockedBy(l *Lock, grants []Token) (blocked bool, cost int) {
	s := t.newBlockerSearch(grants)
	s.add(l.head)
	return s.run(), s.cost()
}

// available reports whether a new claim would get one of its locks at once.
func (t *Table) available(q *Request, it Item) bool {
	l := t.byName[it.Name]
	switch {
	case l == nil || l.open(it, q.weight()):
		return true
	case !q.Level5 || len(q.Under) == 0 || !l.admits(it, q.weight()):
		return false
	}
	blocked, _ := t.queueBlockedBy(l, q.Under)
	return blocked
}

// touchCycles touches the locks of the claims that may pass since a new claim waits under grants. The new edges start at these
// grants, so every new cycle leads through the claim.
func (t *Table) touchCycles(c *Claim) {
	s := t.newBlockerSearch(nil)
	s.addClaim(c)
	s.run()
	for _, nested := range s.nested {
		for i := range nested.parts {
			t.touch(nested.parts[i].lock)
		}
	}
}

// passers lists the claims that may be able to get a lock by passing, in order of acceptance: those that block its first
// waiter, and the first waiter itself, which may pass in another queue.
func (t *Table) passers(l *Lock) []*Claim {
	if len(t.keeps) == 0 || l.head == nil || l.delayed != 0 || len(l.holders) > 0 && !l.together() || t.searched >= maxPassSearch {
		return nil
	}
	s := t.newBlockerSearch(nil)
	s.add(l.head)
	s.run()
	t.searched += s.cost()
	list := append(s.nested, l.head.claim)
	slices.SortFunc(list, func(a, b *Claim) int { return cmp.Compare(a.Order, b.Order) })
	return slices.Compact(list)
}

// canPass reports whether a waiting claim can be granted a lock, and with it all its locks, by passing blocked waiters.
func (t *Table) canPass(c *Claim, l *Lock) bool {
	under := t.keeps[c]
	i := slices.IndexFunc(c.parts, func(p part) bool { return p.lock == l })
	if len(under) == 0 || i < 0 {
		return false
	}
	needed := c.parts
	if c.any {
		needed = needed[i : i+1]
	}
	if slices.ContainsFunc(needed, func(p part) bool { return !p.lock.admits(p.item, c.weight()) }) {
		return false
	}
	for _, p := range needed {
		if p.lock.head.claim == c {
			continue
		}
		if t.searched >= maxPassSearch {
			return false
		}
		blocked, cost := t.queueBlockedBy(p.lock, under)
		if t.searched += cost; !blocked {
			return false
		}
	}
	return true
}

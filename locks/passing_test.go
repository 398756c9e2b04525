package locks

import (
	"errors"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/conch-lock/conch/sessions"
)

// collectBlockers adds to found the tokens of the grants that block waiter c in the queue of lock n.
func (m *model) collectBlockers(c *modelClaim, n Name, seen map[[2]any]bool, found map[Token]bool) {
	if seen[[2]any{c, n}] {
		return
	}
	seen[[2]any{c, n}] = true
	holders, waiters := m.claimsOn(n)
	if it, _ := c.findItem(n); !m.fitsWithHolders(it) {
		for _, h := range holders {
			found[h.token] = true
			for _, o := range m.claims {
				if o.token == 0 && slices.Contains(o.Under, h.token) {
					for _, it := range o.Items {
						m.collectBlockers(o, it.Name, seen, found)
					}
				}
			}
		}
	}
	for _, o := range waiters[:slices.Index(waiters, c)] {
		m.collectBlockers(o, n, seen, found)
	}
	for _, it := range c.Items {
		if !c.Any {
			m.collectBlockers(c, it.Name, seen, found)
		}
	}
}

// isAvailable reports whether a queued or new claim can have a lock. The grants of the claim's caller must block every
// waiter ahead of the claim.
func (m *model) isAvailable(c *modelClaim, it Item) bool {
	_, waiters := m.claimsOn(it.Name)
	for _, ahead := range waiters {
		if ahead == c {
			break
		}
		found := map[Token]bool{}
		if m.level5 {
			m.collectBlockers(ahead, it.Name, map[[2]any]bool{}, found)
		}
		if !slices.ContainsFunc(c.Under, func(t Token) bool { return found[t] }) {
			return false
		}
	}
	return m.admitsNow(it)
}

// isReady reports whether a claim can be granted.
func (m *model) isReady(c *modelClaim) bool {
	return slices.ContainsFunc(c.Items, func(it Item) bool { return m.isAvailable(c, it) == c.Any }) == c.Any
}

// grantInModel grants every grantable claim in the model. If several claims may pass the queue, the table chooses the
// order, and the model verifies the choice.
func (w *modelHarness) grantInModel() (granted []ClaimID) {
	for {
		granted = append(granted, w.model.grantWaiters(w.now)...)
		var next *modelClaim
		var got *Claim
		for _, c := range w.model.claims {
			if o := w.table.Find(c.ID); c.token == 0 && o.Granted() && (got == nil || o.Token < got.Token) {
				next, got = c, o
			}
		}
		if next == nil {
			w.model.endGraces(w.now)
			return granted
		}
		if slices.ContainsFunc(got.Items(), func(it Item) bool { return !w.model.isAvailable(next, it) }) {
			w.t.Fatalf("lock request %v, whose caller holds the tokens %v, overtook a waiter that they do not block, want it to wait",
				next.ID, next.Under)
		}
		w.model.grantClaim(next, got.FirstName(), w.now)
		granted = append(granted, next.ID)
	}
}

// TestConsistentLockOrderNeverDeadlocks checks that callers that acquire locks in one consistent order are never rejected, and
// that they all finish.
func TestConsistentLockOrderNeverDeadlocks(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := newModelHarness(rt)
		w.model.level5 = true
		var callers [6][]*modelClaim // the claims of each caller, with the innermost claim last
		waits := func(i int) bool { return len(callers[i]) > 0 && callers[i][len(callers[i])-1].token == 0 }
		release := func(i int) {
			w.releaseClaim(callers[i][len(callers[i])-1])
			callers[i] = callers[i][:len(callers[i])-1]
		}
		for range rapid.IntRange(5, 80).Draw(rt, "steps") {
			i := rapid.IntRange(0, len(callers)-1).Draw(rt, "caller")
			switch {
			case waits(i):
			case len(callers[i]) > 0 && rapid.IntRange(0, 4).Draw(rt, "release") == 0:
				release(i)
			default:
				if c := w.acquireNested(sessions.ID(i%4+1), callers[i]); c != nil {
					callers[i] = append(callers[i], c)
				}
			}
			w.checkState()
			if rapid.IntRange(0, 9).Draw(rt, "restore") == 0 {
				w.restoreTable()
			}
		}
		for len(w.model.claims) > 0 {
			before := len(w.model.claims)
			for i := range callers {
				if len(callers[i]) > 0 && !waits(i) {
					release(i)
				}
			}
			if len(w.model.claims) == before {
				rt.Fatalf("deadlock: %d lock requests remain and all their callers wait, want every caller to finish", before)
			}
		}
	})
}

// acquireNested requests random locks that sort after all locks that the caller holds. It returns nil if no lock was
// drawn.
func (w *modelHarness) acquireNested(id sessions.ID, held []*modelClaim) *modelClaim {
	q, highest := Request{Any: rapid.IntRange(0, 4).Draw(w.t, "any") == 0}, Name("")
	for _, c := range held {
		q.Under, highest = append(q.Under, c.token), c.Items[len(c.Items)-1].Name
	}
	for _, n := range testNames {
		if n > highest && rapid.IntRange(0, 2).Draw(w.t, "take") == 0 {
			it := rapid.SampledFrom([]Item{{}, {}, {Mode: Shared}, {Mode: Permits, Permits: 1, Capacity: 2}}).Draw(w.t, "mode")
			it.Name = n
			q.Items = append(q.Items, it)
		}
	}
	if len(q.Items) == 0 {
		return nil
	}
	w.sequence++
	q.ID = (ClaimID{id, w.sequence})
	if w.submitRequest(q) == nil {
		w.t.Fatalf("the request %+v follows the lock order, but was rejected", q)
	}
	return w.model.claims[len(w.model.claims)-1]
}

// TestNestedLockRequestOvertakesLongQueueBlockedByItsOuterLock checks that the search limit does not stop a claim from overtaking a long
// queue.
func TestNestedLockRequestOvertakesLongQueueBlockedByItsOuterLock(t *testing.T) {
	const many = 2 * maxSearchCost
	var token Token
	table, at := NewTable(Limits{Claims: 1e6, ClaimsOfSession: 1e6, Waiters: 1e6}, &token), Step{Level5: true}
	sink := recorder{records: map[Name][]byte{}, rows: map[uint64][]byte{}}
	claim := func(under *Claim, names ...Name) (*Claim, error) {
		q := Request{ID: ClaimID{1, sessions.Sequence(table.LastOrder() + 1)}}
		for _, n := range names {
			q.Items = append(q.Items, Item{Name: n})
		}
		if under != nil {
			q.Under = []Token{under.Token}
		}
		defer table.Flush(&sink)
		return table.Claim(at, q)
	}
	must := func(under *Claim, names ...Name) *Claim {
		c, err := claim(under, names...)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	a, c := must(nil, "a"), must(nil, "c")
	for _, names := range [][]Name{{"a"}, {"a", "b"}, {"b"}, {"b", "c", "d"}} {
		for range many {
			must(nil, names...)
		}
	}
	if d := must(a, "d"); !d.Granted() {
		t.Error("the holder of lock a waits for the free lock d, want it to overtake the waiters that it blocks")
	}
	if must(a, "c").Granted() {
		t.Error("the exclusive lock c was granted to a second holder")
	}
	if _, err := claim(c, "a"); !errors.Is(err, ErrDeadlock) {
		t.Errorf("the request that closes the cycle between the holders of a and c returned the error %v, want ErrDeadlock", err)
	}
}

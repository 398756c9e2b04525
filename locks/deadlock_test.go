package locks

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/conch-lock/conch/sessions"
)

// TestDeadlockDetectionMatchesReferenceModel checks deadlock detection for callers that keep their locks while they wait.
// Exactly the requests that could never be granted must be rejected.
func TestDeadlockDetectionMatchesReferenceModel(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := newModelHarness(rt)
		var callers [5]struct {
			holds []*Claim
			waits *Claim
		}
		for range rapid.IntRange(5, 60).Draw(rt, "steps") {
			i := rapid.IntRange(0, len(callers)-1).Draw(rt, "caller")
			c := &callers[i]
			if c.waits != nil && c.waits.Granted() {
				c.holds, c.waits = append(c.holds, c.waits), nil
			}
			switch {
			case c.waits != nil: // A waiting caller can do nothing else.
			case len(c.holds) > 0 && rapid.IntRange(0, 3).Draw(rt, "release") == 0:
				last := c.holds[len(c.holds)-1]
				c.holds = c.holds[:len(c.holds)-1]
				w.releaseClaim(w.drawClaim(func(m *modelClaim) bool { return m.ID == last.ID }))
			default:
				w.sequence++
				q := Request{ID: ClaimID{sessions.ID(i%3 + 1), w.sequence}} // Some callers share a session.
				for _, n := range testNames {
					if rapid.IntRange(0, 2).Draw(rt, "take") == 0 {
						q.Items = append(q.Items, Item{
							Name: n,
							Mode: rapid.SampledFrom([]Mode{Exclusive, Exclusive, Shared}).Draw(rt, "mode"),
						})
					}
				}
				for _, own := range c.holds {
					q.Under = append(q.Under, own.Token)
				}
				if len(q.Items) > 0 {
					c.waits = w.submitRequest(q)
				}
			}
			w.checkState()
			if rapid.IntRange(0, 9).Draw(rt, "restore") == 0 {
				w.restoreTable()
				for i := range callers {
					c := &callers[i]
					for j := range c.holds {
						c.holds[j] = w.table.Find(c.holds[j].ID)
					}
					if c.waits != nil {
						c.waits = w.table.Find(c.waits.ID)
					}
				}
			}
		}
	})
}

// wouldDeadlock reports whether the new claim q would never be granted, even if every unblocked caller finished and
// released all locks. A claim with a wait limit, or for any of several locks, is assumed to give up.
func (m *model) wouldDeadlock(q *modelClaim) bool {
	future := model{level5: m.level5}
	for _, c := range append(slices.Clone(m.claims), q) {
		if c == q || c.token != 0 || (c.deadline == 0 && !c.Any) {
			later := *c
			future.claims = append(future.claims, &later)
		}
	}
	q = future.claims[len(future.claims)-1]
	for more := true; more; {
		more = false
		for _, c := range slices.Clone(future.claims) {
			kept := slices.ContainsFunc(future.claims, func(o *modelClaim) bool {
				return o.token == 0 && slices.Contains(o.Under, c.token)
			})
			if c.token != 0 && !kept {
				future.claims = slices.DeleteFunc(future.claims, func(o *modelClaim) bool { return o == c })
				more = true
			}
		}
		for _, c := range future.claims {
			if c.token == 0 && future.isReady(c) {
				c.token = 1 << 50 // no claim is nested under this token
				more = true
			}
		}
	}
	return q.token == 0
}

func (c *modelClaim) hasPermits() bool {
	return slices.ContainsFunc(c.Items, func(it Item) bool { return it.Mode == Permits })
}

// BenchmarkCycle requests a lock behind 1,000 waiters, with and without another lock that the caller holds while it waits.
func BenchmarkCycle(b *testing.B) {
	for name, under := range map[string][]Token{"plain": nil, "under": {1 << 40}} {
		b.Run(name, func(b *testing.B) {
			var token Token
			t := NewTable(Limits{Claims: 1e6, ClaimsOfSession: 1e6, Waiters: 1e6}, &token)
			q := Request{Items: []Item{{Name: "a"}}, Under: []Token{1 << 41}}
			for range 1000 {
				q.ID.Sequence++
				if _, err := t.Claim(Step{}, q); err != nil {
					b.Fatal(err)
				}
			}
			q.Under = under
			for b.Loop() {
				q.ID.Sequence++
				c, err := t.Claim(Step{}, q)
				if err != nil {
					b.Fatal(err)
				}
				t.Cancel(Step{}, c)
				t.Flush(&recorder{records: map[Name][]byte{}, rows: map[uint64][]byte{}})
			}
		})
	}
}

package watch

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/conch-lock/conch/coordinator/store"
)

// TestMatcherReturnsExactlyTheEventsThatMatchWatchInOrder checks that the matcher returns exactly the events that a watch selects, in
// order.
func TestMatcherReturnsExactlyTheEventsThatMatchWatchInOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		key := rapid.StringMatching(`[ab]{1,3}`)
		events := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) store.Event {
			return store.Event{
				Space: store.Space(rapid.IntRange(0, 2).Draw(t, "space")), Deleted: rapid.Bool().Draw(t, "deleted"),
				Record: store.Record{Key: key.Draw(t, "key"), Mod: rapid.Uint64Range(1, 9).Draw(t, "revision")},
			}
		}), 0, 30).Draw(t, "events")
		m := newEventMatcher(events)
		for range 5 {
			w := &watch{
				space:        store.Space(rapid.IntRange(0, 2).Draw(t, "space")),
				key:          key.Draw(t, "key"),
				nextRevision: rapid.Uint64Range(1, 9).Draw(t, "next"),
				end:          rapid.OneOf(rapid.SampledFrom([]string{"", store.Everything}), key).Draw(t, "end"),
				noDelete:     rapid.Bool().Draw(t, "no delete"),
				noPut:        rapid.Bool().Draw(t, "no put"),
			}
			var want []int
			for i := range events {
				if w.matchesEvent(&events[i]) {
					want = append(want, i)
				}
			}
			if got := m.eventsFor(w); !slices.Equal(got, want) {
				t.Fatalf("for the watch %+v the matcher selected the indexes %v, want %v of the events %+v", w, got, want, events)
			}
		}
	})
}

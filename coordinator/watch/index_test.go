package watch

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/conch-lock/conch/coordinator/store"
)

// TestIndexFindsEveryMatchingWatch checks that the index returns every live watch that matches a change, whether it watches a key, a prefix
// or another range. Watches of other prefixes, of which there may be thousands, are not visited.
func TestIndexFindsEveryMatchingWatch(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.Map(rapid.SliceOfN(rapid.SampledFrom([]byte("ab\xff")), 0, 4), func(b []byte) string { return string(b) })
		ws := newIndex()
		var live []*watch
		for i := range rapid.IntRange(1, 40).Draw(t, "steps") {
			if len(live) > 0 && rapid.IntRange(0, 3).Draw(t, "end") == 0 {
				n := rapid.IntRange(0, len(live)-1).Draw(t, "which")
				ws.unmarkLive(live[n])
				live = slices.Delete(live, n, n+1)
			}
			w := &watch{id: uint64(i), space: store.Space(rapid.IntRange(0, 1).Draw(t, "space")), key: text.Draw(t, "key")}
			switch rapid.IntRange(0, 2).Draw(t, "kind") {
			case 0:
				w.end, w.isPrefix = store.PrefixEnd(w.key), true
			case 1:
				w.end = w.key + text.Draw(t, "end of the range") + "b"
			}
			ws.markLive(w)
			live = append(live, w)

			e := &store.Event{
				Space:  store.Space(rapid.IntRange(0, 1).Draw(t, "space of the event")),
				Record: store.Record{Key: text.Draw(t, "changed")},
			}
			looked := map[*watch]int{}
			ws.forEachCandidate(e, func(w *watch) { looked[w]++ })
			for _, w := range live {
				n, other := looked[w], w.end != "" && !w.isPrefix
				switch matches := w.matchesEvent(e); {
				case n > 1:
					t.Fatalf("for a change of %q, the index returned the watch %+v %d times, want at most once", e.Record.Key, w, n)
				case n == 0 && matches:
					t.Fatalf("for a change of %q, the index omitted the matching watch %+v, want it returned", e.Record.Key, w)
				case n == 1 && !matches && !other:
					t.Fatalf("for a change of %q, the index returned the non-matching key or prefix watch %+v, want it omitted",
						e.Record.Key, w)
				}
				delete(looked, w)
			}
			if len(looked) > 0 {
				t.Fatalf("the index returned %d watches that are not live, want 0", len(looked))
			}
		}
		for _, w := range live {
			ws.unmarkLive(w)
		}
		if len(ws.byKey)+len(ws.byPrefix)+len(ws.prefixLengths)+len(ws.ranges) > 0 {
			t.Fatalf("after all watches were removed the index is %+v, want it empty", ws)
		}
	})
}

package watch

import (
	"cmp"
	"slices"
	"sort"

	"github.com/conch-lock/conch/coordinator/store"
)

// eventMatcher finds the events of a catch-up step that match a watch by binary search, because thousands of watches may catch
// up together.
type eventMatcher struct {
	events []store.Event // the events to deliver in this step, a prefix of all
	all    []store.Event
	byKey  []int // indexes into all, sorted by space and key
}

func newEventMatcher(events []store.Event) *eventMatcher {
	m := &eventMatcher{events: events, all: events, byKey: make([]int, len(events))}
	for i := range events {
		m.byKey[i] = i
	}
	slices.SortFunc(m.byKey, func(a, b int) int {
		x, y := &events[a], &events[b]
		return cmp.Or(cmp.Compare(x.Space, y.Space), cmp.Compare(x.Record.Key, y.Record.Key), cmp.Compare(a, b))
	})
	return m
}

// eventsFor returns the indexes of the events that a watch wants, in order.
func (m *eventMatcher) eventsFor(w *watch) (which []int) {
	first := sort.Search(len(m.byKey), func(i int) bool {
		e := &m.all[m.byKey[i]]
		return e.Space > w.space || (e.Space == w.space && e.Record.Key >= w.key)
	})
	candidates := m.byKey[first:]
	count := sort.Search(len(candidates), func(i int) bool {
		e := &m.all[candidates[i]]
		return e.Space != w.space || !w.covers(e.Record.Key)
	})
	which = slices.Grow(which, count)
	for _, i := range candidates[:count] {
		if i < len(m.events) && w.matchesEvent(&m.events[i]) {
			which = append(which, i)
		}
	}
	slices.Sort(which)
	return which
}

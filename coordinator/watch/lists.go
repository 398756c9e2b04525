package watch

import (
	"slices"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/ordered"
)

// The history of a lock that several may hold has what changed. Watches get the whole list of holders with each event, which is
// put together here, and only for locks that are watched.

// Bounds of one step.
const (
	maxListBytes = 4 << 20 // of the lists of holders, but for the first revision
	maxLearned   = 10_000  // events that are looked at to know the lists of a past revision
)

// need is what watches want of an event of a lock.
type need uint8

const (
	needRecord need = 1 << iota
	needPrev
)

func (w *watch) needs() need {
	if w.prev {
		return needRecord | needPrev
	}
	return needRecord
}

// lists are the holders of locks before the revision next.
type lists struct {
	*store.HolderLists
	of   *store.Store
	next uint64
}

// complete returns events with the lists of holders that are needed, and moves on over them. It leaves out the last revisions if
// the lists take too much.
func (l *lists) complete(events []store.Event, needs []need) []store.Event {
	whole, size := slices.Clone(events), 0
	add := func(r *store.Record) {
		size -= len(r.Value)
		*r = l.Whole(*r)
		size += len(r.Value)
	}
	for i := 0; i < len(events); {
		if size > maxListBytes {
			return whole[:i]
		}
		revision, end := events[i].Revision(), i
		for ; end < len(events) && events[end].Revision() == revision; end++ {
			if needs[end]&needPrev != 0 {
				add(&whole[end].Prev)
			}
		}
		for k := i; k < end; k++ {
			l.Pass(&events[k])
		}
		for ; i < end; i++ {
			if needs[i]&needRecord != 0 && !events[i].Deleted {
				add(&whole[i].Record)
			}
		}
		l.next = revision + 1
	}
	return whole
}

// listed completes the events of a step of catching up, which begin with the revision `from`, for the watches that are behind.
// ready is false if another step is needed before.
func (h *Hub) listed(s *store.Store, m *matches, from, next uint64) (_ []store.Event, upTo uint64, ready bool) {
	events := m.events
	needs, some := make([]need, len(events)), false
	for _, st := range ordered.All(h.behind) {
		for _, w := range st.behind {
			if w.space != store.Locks {
				continue
			}
			for _, i := range m.of(w) {
				needs[i] |= w.needs()
				some = true
			}
		}
	}
	l := &h.lists
	if l.HolderLists == nil || l.of != s || l.next != from {
		if *l = (lists{}); !some {
			return events, next, true
		}
		*l = lists{s.HoldersAt(from - 1), s, from}
	}
	if !l.Learn(maxLearned) {
		return nil, from, false
	}
	whole := l.complete(events, needs)
	if len(whole) < len(events) {
		next = events[len(whole)].Revision()
	}
	l.next = next
	return whole, next, true
}

package watch

import (
	"slices"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/ordered"
)

// The history of a shared lock contains only the holders that changed, but a watch gets the full list of holders with each
// event. This file assembles these lists, and only for watched locks.

// Limits on one catch-up step.
const (
	maxHolderListBytes     = 4 << 20 // total size of the holder lists; the first revision may exceed it
	maxHolderEventsPerStep = 10_000  // events read to reconstruct the holder lists of a past revision
)

// holderNeed says which records of a lock event need their holder list: the new record, the previous record, or both.
type holderNeed uint8

const (
	needRecord holderNeed = 1 << iota
	needPrev
)

func (w *watch) holderNeeds() holderNeed {
	if w.withPrev {
		return needRecord | needPrev
	}
	return needRecord
}

// holderCursor holds the holder lists of all locks as they were just before nextRevision.
type holderCursor struct {
	*store.HolderLists
	source       *store.Store
	nextRevision uint64
}

// attachHolders returns the events with the needed holder lists attached, and advances the cursor past them. It omits the
// last revisions if the lists exceed maxHolderListBytes. It does not modify events.
func (l *holderCursor) attachHolders(events []store.Event, needs []holderNeed) []store.Event {
	whole, size := events, 0
	if slices.ContainsFunc(needs, func(n holderNeed) bool { return n != 0 }) {
		whole = slices.Clone(events)
	}
	add := func(r *store.Record) {
		size -= len(r.Value)
		*r = l.Whole(*r)
		size += len(r.Value)
	}
	for i := 0; i < len(events); {
		if size > maxHolderListBytes {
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
		l.nextRevision = revision + 1
	}
	return whole
}

// attachCatchUpHolders attaches the holder lists that lagging lock watches need to the events of a catch-up step, which start at
// revision from. ready is false if loading the lists needs another step first.
func (h *Hub) attachCatchUpHolders(s *store.Store, m *eventMatcher, from, next uint64) (_ []store.Event, upTo uint64, ready bool) {
	events := m.events
	needs, some := make([]holderNeed, len(events)), false
	for _, st := range ordered.All(h.setsCatchingUp) {
		for _, w := range st.catchingUp {
			if w.space != store.Locks {
				continue
			}
			for _, i := range m.eventsFor(w) {
				needs[i] |= w.holderNeeds()
				some = true
			}
		}
	}
	l := &h.holderCursor
	if l.HolderLists == nil || l.source != s || l.nextRevision != from {
		*l = (holderCursor{})
		if !some {
			return events, next, true
		}
		*l = holderCursor{s.HoldersAt(from - 1), s, from}
	}
	if !l.Learn(maxHolderEventsPerStep) {
		return nil, from, false
	}
	whole := l.attachHolders(events, needs)
	if len(whole) < len(events) {
		next = events[len(whole)].Revision()
	}
	l.nextRevision = next
	return whole, next, true
}

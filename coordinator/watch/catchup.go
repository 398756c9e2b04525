package watch

import (
	"cmp"
	"math"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/store"
)

// Limits on one catch-up step.
const (
	maxCatchUpEvents = 512       // events read from the history
	maxCatchUpBytes  = 512 << 10 // total size of those events
	maxCatchUpWork   = 10_000    // watches plus delivered events
)

// fallBehind switches a watch from live delivery to replaying the history from its next revision.
func (h *Hub) fallBehind(w *watch) {
	h.unmarkLive(w)
	w.set.catchingUp = append(w.set.catchingUp, w)
	w.set.CatchUp()
}

// CatchUp resumes the watches that are behind. Call it when the sink can accept events again.
func (st *Set) CatchUp() {
	if st.closed || len(st.catchingUp) == 0 {
		return
	}
	st.hub.setsCatchingUp.Set(st.id, st)
	st.hub.continueCatchUp()
}

// catchUpStep replays one batch of history to the watches that are behind, in all sets whose sinks can accept events.
func (h *Hub) catchUpStep() {
	h.catchUpScheduled = false
	// 1. Start at the watch that is furthest behind. Other watches within the same batch share the step.
	s := h.cfg.Store()
	var last *watch
	from := uint64(math.MaxUint64) // at first, the lowest revision of the watches other than last
	for _, st := range h.setsCatchingUp.Values() {
		if !st.sink.CanQueue(maxCatchUpBytes) {
			if st.stalledSince == 0 {
				st.stalledSince = h.cfg.Now()
			}
			h.setsCatchingUp.Delete(st.id) // until its sink calls CatchUp
			continue
		}
		st.stalledSince = 0
		var compacted []*watch // watches whose history has been compacted
		for _, w := range st.catchingUp {
			if !w.skipCompacted(s) {
				compacted = append(compacted, w)
			}
		}
		for _, w := range compacted {
			h.endLaggingWatch(w)
		}
		if len(st.catchingUp) == 0 {
			h.setsCatchingUp.Delete(st.id)
		}
		for _, w := range st.catchingUp {
			switch {
			case w.blockedByPartialRevision():
			case last == nil:
				last = w
			default:
				from = min(from, max(w.nextRevision, last.nextRevision))
				if w.nextRevision < last.nextRevision {
					last = w
				}
			}
		}
	}
	if last == nil {
		h.continueCatchUp()
		return
	}
	last.skipOtherNames(s) // for one watch only, which limits the work of a step
	from = min(from, last.nextRevision)
	m, next, err := h.readStep(s, from)
	if err != nil { // cannot happen, because skipCompacted has checked every watch
		h.cfg.Failed(from, err)
		return
	}
	events, next, ready := h.attachCatchUpHolders(s, m, from, next)
	if !ready {
		h.continueCatchUp()
		return
	}
	m.events = events
	// 2. Send each watch its events of this step. If there are too many watches, the rest get theirs in the next step.
	var encoded encodedEventCache
	work := 0
	for _, st := range h.setsCatchingUp.Values() {
		kept := st.catchingUp[:0]
		var unproven []*watch
		for n, w := range st.catchingUp {
			if w.nextRevision < next && w.nextRevision >= from && !w.blockedByPartialRevision() {
				if work >= maxCatchUpWork || !st.sink.CanQueue(0) {
					kept = append(kept, st.catchingUp[n:]...)
					break
				}
				if !w.verifyStep(s, m, next) {
					unproven = append(unproven, w)
					continue
				}
				work += 1 + h.advance(w, m, next, &encoded)
			}
			if w.nextRevision > s.Revision() {
				h.markLive(w)
				h.sendProgress(w, w.nextRevision-1)
				continue
			}
			kept = append(kept, w)
		}
		clear(st.catchingUp[len(kept):])
		st.catchingUp = kept
		for _, w := range unproven {
			h.endWatch(w, h.compactedError(w))
		}
		if len(kept) == 0 {
			h.setsCatchingUp.Delete(st.id)
			st.confirmIfSynced()
		}
	}
	h.continueCatchUp()
}

// skipOtherNames advances a watch of one key past the history that did not change the key.
func (w *watch) skipOtherNames(s *store.Store) {
	if w.space == store.Keys && w.end == "" && w.deliveredEvents == 0 && w.unverifiedRevision == 0 {
		w.nextRevision = s.SkipToKey(w.key, w.nextRevision)
	}
}

// largeRevision holds the events of a revision that takes many catch-up steps, so that each step does not allocate them again.
type largeRevision struct {
	source   *store.Store
	revision uint64
	matcher  eventMatcher
	usedAt   time.Duration
}

// largeRevisionTTL is how long an unused largeRevision is kept.
const largeRevisionTTL = time.Second

// readStep returns the events of the catch-up step that starts at revision from, and the revision after them.
func (h *Hub) readStep(s *store.Store, from uint64) (m *eventMatcher, next uint64, err error) {
	if l := &h.largeRevision; l.source == s && l.revision == from {
		l.usedAt = h.cfg.Now()
		return new(l.matcher), from + 1, nil
	}
	events, next, err := s.Since(from, maxCatchUpEvents, maxCatchUpBytes)
	m = newEventMatcher(events)
	if len(events) > maxCatchUpEvents && next == from+1 {
		h.largeRevision = largeRevision{s, from, *m, h.cfg.Now()}
	}
	return m, next, err
}

func (h *Hub) continueCatchUp() {
	if h.setsCatchingUp.Len() == 0 {
		h.holderCursor = holderCursor{}
	}
	if h.setsCatchingUp.Len() > 0 && !h.catchUpScheduled {
		h.catchUpScheduled = true
		h.cfg.Later(h.catchUpStep)
	}
}

// advance delivers a watch's events of one catch-up step, which ends before revision next. It returns the number of events
// delivered.
func (h *Hub) advance(w *watch, m *eventMatcher, next uint64, encoded *encodedEventCache) int {
	indexes := m.eventsFor(w)
	indexes = indexes[min(w.deliveredEvents, len(indexes)):]
	if len(indexes) == 0 {
		w.nextRevision, w.deliveredEvents = next, 0
		return 0
	}
	if n := deliverableCount(m.events, indexes); n < len(indexes) {
		w.deliveredEvents += n
		if w.set.Steady {
			w.set.partialWatch = w
		}
		h.deliver(w, m.events, indexes[:n], encoded, m.events[indexes[0]].Revision()-1)
		return n
	}
	w.deliveredEvents = 0
	if w.set.partialWatch == w {
		w.set.partialWatch = nil
	}
	h.deliver(w, m.events, indexes, encoded, next-1)
	return len(indexes)
}

// deliverableCount returns how many of the selected events a watch gets in one step. Only the events of a single large revision
// are split.
func deliverableCount(events []store.Event, indexes []int) int {
	if events[indexes[0]].Revision() != events[indexes[len(indexes)-1]].Revision() {
		return len(indexes) // Since has already limited their size
	}
	bytes := 0
	for n := range indexes {
		bytes += estimateSize(events, indexes[n:n+1])
		if n > 0 && (n >= maxCatchUpWork || bytes > maxDeliveryBytes) {
			return n
		}
	}
	return len(indexes)
}

// compactedError returns the COMPACTED error for a watch whose history is no longer available.
func (h *Hub) compactedError(w *watch) *api.Error {
	oldest := h.cfg.Store().WatchableFrom()
	return newError(api.Code_COMPACTED, oldest, "watch from revision %d: it was compacted, the oldest available is %d",
		cmp.Or(w.unverifiedRevision, w.nextRevision), oldest)
}

// endLaggingWatch ends a watch that fell too far behind.
func (h *Hub) endLaggingWatch(w *watch) {
	h.cfg.Lagging()
	if w.set.Steady || w.unverifiedRevision != 0 {
		h.endWatch(w, h.compactedError(w))
		return
	}
	h.endWatch(w, newError(api.Code_LAGGING, w.nextRevision,
		"the watch fell behind because its client reads too slowly: resume from revision %d", w.nextRevision))
}

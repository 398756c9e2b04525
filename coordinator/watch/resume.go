package watch

import (
	"cmp"

	"github.com/conch-lock/conch/coordinator/store"
)

// skipCompacted moves a watch whose next revision was compacted to the oldest revision that is kept, if the watch allows
// that and may have missed nothing. It reports whether the watch can continue.
//
// The store's summary can prove that for any range. For a single key there is a second, exact proof: the key's record, as it
// was when the kept history begins, is older than the skipped revisions. That record turns up as the watch catches up, so
// the watch is marked, and gets nothing until [watch.verify] has seen the record.
func (w *watch) skipCompacted(s *store.Store) bool {
	if w.nextRevision >= s.WatchableFrom() {
		return true
	}
	if !w.skipsCompacted || w.deliveredEvents > 0 || !s.Summarized(w.nextRevision) {
		return false
	}
	if s.MayHaveChanged(w.key, w.end, w.nextRevision) {
		if w.end != "" {
			return false
		}
		w.unverifiedRevision = cmp.Or(w.unverifiedRevision, w.nextRevision)
	}
	w.nextRevision = s.WatchableFrom()
	return w.nextRevision <= s.Revision() || w.verifyCaughtUp(s)
}

// verify reports whether a watch has missed nothing in the history that it skipped. before is the record of the watched key
// before the watch's first event.
func (w *watch) verify(before store.Record) bool {
	if w.unverifiedRevision != 0 && before.Exists() && before.Mod < w.unverifiedRevision {
		w.unverifiedRevision = 0
	}
	return w.unverifiedRevision == 0
}

// verifyStep is verify for one step through the history, which ends before revision next. It returns false if the watch must end.
func (w *watch) verifyStep(s *store.Store, m *eventMatcher, next uint64) bool {
	if w.unverifiedRevision == 0 {
		return true
	}
	if which := m.eventsFor(w); len(which) > 0 {
		return w.verify(m.events[which[0]].Prev)
	}
	return next <= s.Revision() || w.verifyCaughtUp(s)
}

// verifyCaughtUp is verify for a watch that has found no event in the kept history.
func (w *watch) verifyCaughtUp(s *store.Store) bool {
	if w.unverifiedRevision == 0 {
		return true
	}
	current, _ := s.Get(w.space, w.key)
	return w.verify(current)
}

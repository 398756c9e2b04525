package check

import (
	"reflect"
	"slices"
	"sort"
)

// checkWatches compares every delivery to a watch or an election observer with the next changes in the audit. This comparison covers
// what etcd's validators check: filter, order, uniqueness, atomic revisions, bookmarks, resuming, reliability, previous version, and
// whether a put creates.
func checkWatches(h *History, r *reporter) {
	if h.AuditFrom == 0 {
		return
	}
	last := map[recordName]*Record{}
	prevs := make([]*Record, len(h.Audit)) // The record that each change replaced.
	for i := range h.Audit {
		c := &h.Audit[i]
		n := recordName{c.Space, c.Record.Key}
		prevs[i] = last[n]
		last[n] = &c.Record
		if c.Deleted {
			last[n] = nil
		}
	}
	for i := range h.Watches {
		h.checkWatch(&h.Watches[i], prevs, r)
	}
}

type recordName struct {
	space Space
	key   string
}

// checkWatch compares the deliveries of one watch with the audit.
func (h *History) checkWatch(w *Watch, prevs []*Record, r *reporter) {
	seek := func(revision uint64) int {
		return sort.Search(len(h.Audit), func(i int) bool { return h.Audit[i].Revision >= revision })
	}
	// The index of the next change in the audit, and the revision up to which the watch is complete.
	at, reached := seek(w.From), w.From-1
	wanted := func(c *Change) bool { return c.Space == w.Space && inRange(c.Record.Key, w.Key, w.End) }
	skip := func() { // Advances to the next change in the watched range.
		for at < len(h.Audit) && !wanted(&h.Audit[at]) {
			at++
		}
	}
	for _, d := range w.Deliveries {
		if d.Resumed != 0 {
			skip()
			r.countCase(watchesResumed)
			if missed := at < len(h.Audit) && h.Audit[at].Revision < d.Resumed; missed && !d.Compacted {
				r.failf("watch %s resumed at revision %d without the change of revision %d", w.Name, d.Resumed, h.Audit[at].Revision)
			}
			if d.Resumed <= reached {
				r.failf("watch %s resumed at revision %d, and had everything up to revision %d", w.Name, d.Resumed, reached)
			}
			at, reached = seek(d.Resumed), d.Resumed-1
			continue
		}
		for i := range d.Changes {
			got := &d.Changes[i]
			skip()
			r.countCase(changesSeen)
			if got.Prev != nil {
				r.countCase(prevsSeen)
			}
			switch {
			case !wanted(got):
				r.failf("watch %s of %s from %q to %q got %s %q", w.Name, w.Space, w.Key, w.End, got.Space, got.Record.Key)
				continue
			case got.Revision > h.AuditTo:
				continue // The audit ends before this change.
			case got.Revision <= reached:
				r.failf("watch %s got revision %d after it had everything up to revision %d", w.Name, got.Revision, reached)
			case at == len(h.Audit):
				r.failf("watch %s got %s %q at revision %d, which did not change it", w.Name, got.Space, got.Record.Key, got.Revision)
				return
			case !sameChange(got, &h.Audit[at]):
				r.failf("watch %s got %+v, and %+v was next", w.Name, *got, h.Audit[at])
				return
			case w.Prev && !samePrev(got.Prev, prevs[at]):
				r.failf("watch %s: revision %d replaced %+v by its delivery, and %+v by the audit",
					w.Name, got.Revision, got.Prev, prevs[at])
			}
			at++
		}
		if n := len(d.Changes); n > 0 {
			skip()
			if at < len(h.Audit) && h.Audit[at].Revision == d.Changes[n-1].Revision {
				r.failf("watch %s got revision %d in parts", w.Name, h.Audit[at].Revision)
			}
			reached = max(reached, d.Changes[n-1].Revision)
		}
		if d.Revision != 0 {
			skip()
			if at < len(h.Audit) && h.Audit[at].Revision <= d.Revision {
				r.failf("watch %s has everything up to revision %d by its delivery, without the change of revision %d",
					w.Name, d.Revision, h.Audit[at].Revision)
				at = seek(d.Revision + 1)
			}
			reached = max(reached, d.Revision)
		}
	}
	skip()
	if at < len(h.Audit) && h.Audit[at].Revision <= w.Upto {
		r.failf("watch %s waited until revision %d and has not got revision %d", w.Name, w.Upto, h.Audit[at].Revision)
	}
}

func sameChange(a, b *Change) bool {
	if a.Revision != b.Revision || a.Space != b.Space || a.Deleted != b.Deleted || a.Record.Key != b.Record.Key {
		return false
	}
	if a.Deleted {
		return true
	}
	whole := a.Record.Version != 0 // An observer receives the leader without the record.
	if (whole && a.Record != b.Record) || !reflect.DeepEqual(a.Election, b.Election) || (a.Lock == nil) != (b.Lock == nil) {
		return false
	}
	return a.Lock == nil ||
		(a.Lock.Mode == b.Lock.Mode && a.Lock.Capacity == b.Lock.Capacity && slices.Equal(a.Lock.Holders, b.Lock.Holders))
}

func samePrev(a, b *Record) bool {
	if a == nil || b == nil {
		return a == b
	}
	return *a == *b
}

package store

import (
	"fmt"

	"github.com/conch-lock/conch/internal/ordered"
)

// historicalRange is a view of a key range as of a past revision. It can be read incrementally while the store changes.
type historicalRange struct {
	q Query // the range and revision of the view
	// isOneKey is set if the range is the key q.Key of the Keys space, and the view may skip the events of other names.
	isOneKey bool

	// oldRecords holds the keys that have changed since the revision, with their records at that revision (the zero Record if
	// absent). It covers the events before nextRevision, and the first seenEvents events of nextRevision.
	oldRecords   ordered.Map[string, Record]
	nextRevision uint64
	seenEvents   int
}

// newHistoricalRange returns a view of the query's range at the query's revision.
func newHistoricalRange(q Query) *historicalRange {
	return &historicalRange{q: q, oldRecords: ordered.NewMap[string, Record](), nextRevision: q.Revision + 1}
}

// loadChanges reads the events since the view's revision into oldRecords. It calls spend for every event and stops when spend
// returns false. It reports whether it has read all events.
func (p *historicalRange) loadChanges(s *Store, spend func() bool) bool {
	if !p.isOneKey {
		return p.loadChangesBefore(s, s.revision+1, spend)
	}
	for p.oldRecords.Len() == 0 && p.nextRevision <= s.revision { // only the key's first change matters
		if next := s.SkipToKey(p.q.Key, p.nextRevision); next > p.nextRevision {
			p.nextRevision, p.seenEvents = next, 0
		}
		end := s.revision + 1
		if i := s.chunkIndex(p.nextRevision); i < len(s.closedChunks) {
			end = s.revisionAfterChunk(i)
		}
		if !p.loadChangesBefore(s, end, spend) {
			return false
		}
	}
	return true
}

// loadChangesBefore is like loadChanges for the events before the revision end.
func (p *historicalRange) loadChangesBefore(s *Store, end uint64, spend func() bool) bool {
	going, revision, n := true, p.nextRevision, 0
	s.replay(p.nextRevision, func(e *Event) bool {
		if e.Revision() >= end {
			return false
		}
		if e.Revision() != revision {
			revision, n = e.Revision(), 0
		}
		n++
		if revision == p.nextRevision && n <= p.seenEvents {
			return true
		}
		if e.Space == p.q.Space && inKeyRange(e.Record.Key, p.q.Key, p.q.End) {
			if _, ok := p.oldRecords.Get(e.Record.Key); !ok {
				key, old := e.Record.Key, e.Prev
				if s.isTemporary(revision) {
					key, old = detach(key, old)
				}
				p.oldRecords.Set(key, old)
			}
		}
		p.nextRevision, p.seenEvents = revision, n
		going = spend()
		return going
	})
	if going {
		p.nextRevision, p.seenEvents = end, 0
	}
	return going
}

// applyEvent advances the view past the next event.
func (p *historicalRange) applyEvent(e *Event) {
	if e.Deleted {
		p.oldRecords.Set(e.Record.Key, Record{})
	} else {
		p.oldRecords.Set(e.Record.Key, e.Record)
	}
}

// visit calls fn for each record of the view in the range q, in key order. loadChanges must have read all events first. visit
// calls spend for every current record, and stops when spend or fn returns false. It returns the last key that it reached, after
// which another call can resume, and whether it reached the end.
func (p *historicalRange) visit(s *Store, q Query, spend func() bool, fn func(Record) bool) (last string, going bool) {
	old, more := p.oldRecords.Seek(q.Key)
	going = true
	upTo := func(key string, all bool) {
		for going && more && ((all && inKeyRange(old.Key(), q.Key, q.End)) || (!all && old.Key() <= key)) {
			if r := old.Value(); r.Exists() {
				going = fn(r)
			}
			last = old.Key()
			more = old.Next()
		}
	}
	s.Visit(q, func(r Record) bool {
		upTo(r.Key, false)
		going = going && spend()
		if going && last != r.Key { // otherwise upTo has already passed the old record to fn
			going = fn(r)
			last = r.Key
		}
		return going
	})
	upTo("", true)
	return last, going
}

// resumeVisit is like visit, and advances q.Key past the last record, so that the next call continues there.
func (p *historicalRange) resumeVisit(s *Store, q *Query, spend func() bool, fn func(Record) bool) (ended bool) {
	last, ended := p.visit(s, *q, spend, fn)
	if last != "" {
		q.Key = last + "\x00"
	}
	return ended
}

// visitAtRevision is like Visit, but reads at the query's revision. It calls spend for every event and record that it examines,
// and stops when spend returns false.
func (s *Store) visitAtRevision(q Query, spend func() bool, fn func(Record) bool) {
	if q.End == "" {
		if r := s.recordAtRevision(q.Space, q.Key, q.Revision, spend); r.Exists() {
			fn(r)
		}
		return
	}
	if p := newHistoricalRange(q); p.loadChanges(s, spend) {
		p.visit(s, q, spend, fn)
	}
}

// recordAtRevision returns a record as of a past revision, or the zero Record if the key did not exist. Its cost is proportional
// to the number of events between that revision and the key's next change.
func (s *Store) recordAtRevision(space Space, key string, rev uint64, spend func() bool) Record {
	r, ok := s.Get(space, key)
	spend()
	if ok && r.Mod <= rev {
		return r
	}
	s.replay(rev+1, func(e *Event) bool {
		if e.Space != space || e.Record.Key != key {
			return spend()
		}
		r = e.Prev
		return false
	})
	return r
}

// IncrementalRead is an incremental [Store.Range]: it answers a query in steps, between which the store may change. The result reflects
// the revision at which the read began.
type IncrementalRead struct {
	s           *Store
	view        *historicalRange // covers at least the queried range
	q           Query            // the part of the range that has not been read yet
	collector   rangeCollector
	holderLists *HolderLists // nil if the query needs no holder lists
	ended       bool         // all records have been collected
	countPrefix string       // the prefix whose key count may be cached; empty if the query is not eligible

	visited int // number of records examined
	changes int // number of history events examined
}

// Read starts an incremental read of a query. It returns the same errors as Range.
func (s *Store) Read(q Query) (*IncrementalRead, error) {
	if err := s.checkQuery(q); err != nil {
		return nil, fmt.Errorf("range: %w", err)
	}
	at := q
	if at.Revision == 0 {
		at.Revision = s.revision
	}
	r := s.newReading(q, newHistoricalRange(at.withExplicitEnd()), nil)
	r.view.isOneKey = q.Space == Keys && q.End == ""
	r.enableCountCache()
	return r, nil
}

// withExplicitEnd returns the query with End set, turning a single key into a range of one key.
func (q Query) withExplicitEnd() Query {
	if q.End == "" {
		q.End = q.Key + "\x00"
	}
	return q
}

// newReading starts an incremental read of q from a view of its range. holders is a view of the Holders space to share, or nil
// to create one.
func (s *Store) newReading(q Query, old, holders *historicalRange) *IncrementalRead {
	r := &IncrementalRead{s: s, view: old, q: q.withExplicitEnd(), collector: newRangeCollector(q)}
	if q.Space == Locks && !q.KeysOnly && !q.CountOnly {
		r.holderLists = s.HoldersAt(old.q.Revision)
		if holders != nil {
			r.holderLists.view = holders
		}
	}
	return r
}

// Work returns the work units that the read has spent so far; visiting one record costs one unit.
func (r *IncrementalRead) Work() int {
	work := r.visited + r.changes
	if r.collector.sorter != nil {
		work += r.collector.sorter.workUnits
	}
	return work
}

// Step continues the read for up to maxWork work units, and reports whether it is done. It returns ErrCompacted if the read's
// revision has been compacted meanwhile.
func (r *IncrementalRead) Step(maxWork int) (done bool, err error) {
	if err := r.s.checkRevision(r.view.q.Revision); err != nil {
		return false, fmt.Errorf("range: %w", err)
	}
	upTo := r.Work() + maxWork
	spend := func(count *int) func() bool {
		return func() bool {
			if r.Work() >= upTo {
				return false
			}
			*count++
			return true
		}
	}
	if (r.holderLists != nil && !r.holderLists.view.loadChanges(r.s, spend(&r.changes))) || !r.view.loadChanges(r.s, spend(&r.changes)) {
		return false, nil
	}
	r.loadCachedCount()
	for r.collector.sortStep(r.ended, upTo-r.Work()) {
		if r.ended {
			r.storeCachedCount()
			return true, nil
		}
		all := r.view.resumeVisit(r.s, &r.q, spend(&r.visited), func(rec Record) bool {
			r.ended = !r.collector.collect(rec)
			return !r.ended && !r.collector.needsSortStep()
		})
		r.ended = r.ended || all
		if !r.ended && r.Work() >= upTo {
			return false, nil
		}
	}
	return false, nil
}

// Result returns the query's result after the last step. Its Revision is the revision that was read or, if the query specified
// one, the store's current revision. Lock records with long holder lists are truncated after 2*MaxReturned bytes.
func (r *IncrementalRead) Result() RangeResult {
	result := r.collector.result()
	for i, size := 0, 0; r.holderLists != nil && i < len(result.Records); i++ {
		if size > 2*MaxReturned {
			result.Records, result.More = result.Records[:i], true
			break
		}
		result.Records[i] = r.holderLists.Whole(result.Records[i])
		size += len(result.Records[i].Value)
	}
	result.Revision = r.view.q.Revision
	if r.collector.q.Revision != 0 {
		result.Revision = r.s.revision
	}
	return result
}

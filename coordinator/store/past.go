package store

import (
	"fmt"

	"github.com/conch-lock/conch/internal/ordered"
)

// past is a range of keys as they were at a revision. It can be read in pieces, between which
// the store may change.
type past struct {
	q Query // from its Key on nothing has been read yet

	// The keys that have changed since then, as they were: the zero Record if they were absent.
	// Events from revision `next` on are not in it yet, but for the first `seen` ones.
	were ordered.Map[string, Record]
	next uint64
	seen int
}

// pastOf begins to read a range at the query's revision.
func pastOf(q Query) *past {
	return &past{q: q, were: ordered.NewMap[string, Record](), next: q.Revision + 1}
}

// learn reads what has changed since the revision. It calls look for every event, stops when
// that returns false, and reports whether it has read all of them.
func (p *past) learn(s *Store, look func() bool) bool {
	going, revision, n := true, p.next, 0
	s.replay(p.next, func(e *Event) bool {
		if e.Revision() != revision {
			revision, n = e.Revision(), 0
		}
		if n++; revision == p.next && n <= p.seen {
			return true
		}
		if e.Space == p.q.Space && within(e.Record.Key, p.q.Key, p.q.End) {
			if _, ok := p.were.Get(e.Record.Key); !ok {
				p.were.Set(e.Record.Key, e.Prev)
			}
		}
		p.next, p.seen = revision, n
		going = look()
		return going
	})
	if going {
		p.next, p.seen = s.revision+1, 0
	}
	return going
}

// pass moves what was learned on over the next event.
func (p *past) pass(e *Event) {
	if e.Deleted {
		p.were.Set(e.Record.Key, Record{})
	} else {
		p.were.Set(e.Record.Key, e.Record)
	}
}

// within calls fn with the records of a part of the range in the order of their keys, after learn has read all. It
// calls look for every present record, stops when either returns false, and reports whether it came to the end. It
// also returns the key of the last record that it came to, behind which the next call can go on.
func (p *past) within(s *Store, q Query, look func() bool, fn func(Record) bool) (last string, going bool) {
	were, more := p.were.Seek(q.Key)
	going = true
	upTo := func(key string, all bool) {
		for going && more && (all && within(were.Key(), q.Key, q.End) || !all && were.Key() <= key) {
			if r := were.Value(); r.Exists() {
				going = fn(r)
			}
			last = were.Key()
			more = were.Next()
		}
	}
	s.Visit(q, func(r Record) bool {
		upTo(r.Key, false)
		if going = going && look(); going && last != r.Key { // else upTo gave its earlier form to fn
			going = fn(r)
			last = r.Key
		}
		return going
	})
	upTo("", true)
	return last, going
}

// goOn is within for a part that is read in steps: it moves the query's Key behind the last record.
func (p *past) goOn(s *Store, q *Query, look func() bool, fn func(Record) bool) (ended bool) {
	last, ended := p.within(s, *q, look, fn)
	if last != "" {
		q.Key = last + "\x00"
	}
	return ended
}

// visitPast is Visit at the query's revision. It calls look for every change and
// every record that it looks at, and stops when that returns false.
func (s *Store) visitPast(q Query, look func() bool, fn func(Record) bool) {
	if q.End == "" {
		if r := s.past(q.Space, q.Key, q.Revision, look); r.Exists() {
			fn(r)
		}
		return
	}
	if p := pastOf(q); p.learn(s, look) {
		p.within(s, q, look, fn)
	}
}

// past returns a record as it was at a revision, the zero Record when there was
// none. It costs time in proportion to the events from then to the key's first
// change after it.
func (s *Store) past(space Space, key string, rev uint64, look func() bool) Record {
	r, ok := s.Get(space, key)
	look()
	if ok && r.Mod <= rev {
		return r
	}
	s.replay(rev+1, func(e *Event) bool {
		if e.Space != space || e.Record.Key != key {
			return look()
		}
		r = e.Prev
		return false
	})
	return r
}

// Reading answers a query as Range does, but in steps, between which the store may change. The
// answer is that of the revision at which it began.
type Reading struct {
	s      *Store
	past   *past // of the range, or of more
	q      Query // from its Key on nothing has been read yet
	pick   picker
	lists  *HolderLists // nil: not needed
	ended  bool         // there are no more records to take
	prefix string       // whose count may come from the tallies; empty: none

	visited int // records
	changes int // that were looked at
}

// Read begins to answer a query. Its errors are those of Range.
func (s *Store) Read(q Query) (*Reading, error) {
	if err := s.checkQuery(q); err != nil {
		return nil, fmt.Errorf("range: %w", err)
	}
	at := q
	if at.Revision == 0 {
		at.Revision = s.revision
	}
	r := s.read(q, pastOf(at.span()), nil)
	r.tally()
	return r, nil
}

// span is the query with the end of its range also for a single key.
func (q Query) span() Query {
	if q.End == "" {
		q.End = q.Key + "\x00"
	}
	return q
}

// read begins to answer a query from what the range was, and the holders of locks; nil: they have to be learned, too.
func (s *Store) read(q Query, were, holders *past) *Reading {
	r := &Reading{s: s, past: were, q: q.span(), pick: newPicker(q)}
	if q.Space == Locks && !q.KeysOnly && !q.CountOnly {
		if r.lists = s.HoldersAt(were.q.Revision); holders != nil {
			r.lists.past = holders
		}
	}
	return r
}

// Work is what the reading has taken so far, in records that are looked at; see workBytes.
func (r *Reading) Work() int {
	work := r.visited + r.changes
	if r.pick.order != nil {
		work += r.pick.order.work
	}
	return work
}

// Step does so much work, and reports whether that was all. ErrCompacted: the revision is gone.
func (r *Reading) Step(most int) (done bool, err error) {
	if err := r.s.checkRevision(r.past.q.Revision); err != nil {
		return false, fmt.Errorf("range: %w", err)
	}
	upTo := r.Work() + most
	look := func(count *int) func() bool {
		return func() bool {
			if r.Work() >= upTo {
				return false
			}
			*count++
			return true
		}
	}
	if r.lists != nil && !r.lists.past.learn(r.s, look(&r.changes)) || !r.past.learn(r.s, look(&r.changes)) {
		return false, nil
	}
	r.recall()
	for r.pick.settle(r.ended, upTo-r.Work()) {
		if r.ended {
			r.remember()
			return true, nil
		}
		all := r.past.goOn(r.s, &r.q, look(&r.visited), func(rec Record) bool {
			r.ended = !r.pick.take(rec)
			return !r.ended && !r.pick.busy()
		})
		if r.ended = r.ended || all; !r.ended && r.Work() >= upTo {
			return false, nil
		}
	}
	return false, nil
}

// Result is the answer after the last step. Its Revision is that of the records, or of the store
// if the query named one. Locks with long lists of holders are cut off after 2*MaxReturned bytes.
func (r *Reading) Result() RangeResult {
	result := r.pick.result()
	for i, size := 0, 0; r.lists != nil && i < len(result.Records); i++ {
		if size > 2*MaxReturned {
			result.Records, result.More = result.Records[:i], true
			break
		}
		result.Records[i] = r.lists.Whole(result.Records[i])
		size += len(result.Records[i].Value)
	}
	if result.Revision = r.past.q.Revision; r.pick.q.Revision != 0 {
		result.Revision = r.s.revision
	}
	return result
}

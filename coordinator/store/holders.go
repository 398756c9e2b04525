package store

import (
	"encoding/binary"
	"fmt"
	"strings"
)

// A shared lock or semaphore has one record per holder in the Holders space, so that a new holder adds one record and one event
// regardless of the number of holders. Readers of the lock's record get its value with the values of its holders appended.

// holderKey returns the key of a holder's record. Lock names contain no zero byte, so the holders of a lock are adjacent and
// sorted by token.
func holderKey(lock string, token uint64) string {
	b := make([]byte, 0, len(lock)+9)
	return string(binary.BigEndian.AppendUint64(append(append(b, lock...), 0), token))
}

// holderRange returns the query for all holder records of a lock.
func holderRange(lock string) Query {
	return Query{Space: Holders, Key: lock + "\x00", End: lock + "\x01"}
}

// HeldLock returns the name of the lock to which a record of the Holders space belongs.
func HeldLock(r Record) string { return r.Key[:max(0, len(r.Key)-9)] }

// SetHolder writes the record of a lock's holder.
func (t *Tx) SetHolder(lock string, token uint64, value []byte) {
	key := holderKey(lock, token)
	if len(key) > MaxKey || len(value) > MaxValue || strings.IndexByte(lock, 0) >= 0 {
		panic(fmt.Sprintf("store: a holder of lock %q with %d bytes", lock, len(value)))
	}
	t.put(Holders, key, value, 0)
}

// UnsetHolder deletes the record of a lock's holder, if it exists.
func (t *Tx) UnsetHolder(lock string, token uint64) { t.Delete(Holders, holderKey(lock, token)) }

// HolderLists appends to lock records the holders that they had at a given revision. [HolderLists.Pass] advances that revision.
type HolderLists struct {
	s    *Store
	view *historicalRange
}

// HoldersAt returns the holder lists as of revision rev. They are usable only after [HolderLists.Learn] has returned true.
func (s *Store) HoldersAt(rev uint64) *HolderLists {
	return &HolderLists{s, newHistoricalRange(Query{Space: Holders, End: Everything, Revision: rev})}
}

// HoldersBefore returns the holder lists as they were before the given events, which must be the store's newest events.
func (s *Store) HoldersBefore(events []Event) *HolderLists {
	l := s.HoldersAt(s.revision)
	for i := len(events) - 1; i >= 0; i-- {
		if e := &events[i]; e.Space == Holders {
			l.view.oldRecords.Set(e.Record.Key, e.Prev)
		}
	}
	return l
}

// holderListsFor returns the holder lists needed to answer a query, or nil if it needs none. The query's revision must not be
// compacted.
func (s *Store) holderListsFor(q *Query) *HolderLists {
	if q.Space != Locks || q.KeysOnly || q.CountOnly {
		return nil
	}
	rev := q.Revision
	if rev == 0 {
		rev = s.revision
	}
	l := s.HoldersAt(rev)
	l.view.loadChanges(s, func() bool { return true })
	return l
}

// Learn reads up to maxEvents of the events since the lists' revision, and reports whether it has read all of them. Call it
// again after the store has changed. The revision must not be compacted.
func (l *HolderLists) Learn(maxEvents int) bool {
	return l.view.loadChanges(l.s, func() bool {
		maxEvents--
		return maxEvents >= 0
	})
}

// Pass advances the holder lists past the next event.
func (l *HolderLists) Pass(e *Event) {
	if e.Space == Holders {
		l.view.applyEvent(e)
	}
}

// Whole returns a lock's record with the values of its separately stored holders appended. If l is nil or the lock has no such
// holders, it returns r unchanged.
func (l *HolderLists) Whole(r Record) Record {
	if l == nil || !r.Exists() || (l.s.records[Holders] == 0 && l.view.oldRecords.Len() == 0) {
		return r
	}
	var b []byte
	l.view.visit(l.s, holderRange(r.Key), func() bool { return true }, func(h Record) bool {
		if b == nil {
			b = append(b, r.Value...)
		}
		b = append(b, h.Value...)
		return true
	})
	if b != nil {
		r.Value = string(b)
	}
	return r
}

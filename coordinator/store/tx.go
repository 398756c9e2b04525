package store

import (
	"fmt"
	"slices"
)

// Tx is a batch of changes that the state machine applies together. Only one batch is open at a time, and it cannot be rolled
// back.
type Tx struct {
	s            *Store
	inRevision   bool  // between BeginRevision and EndRevision
	wrote        bool  // the current revision has at least one change
	keepsHistory bool  // see KeepHistory
	millis       int64 // wall-clock time of the current revision
	events       []Event
}

// Begin opens a batch, reusing the memory of the previous batch.
func (s *Store) Begin() *Tx {
	if s.inBatch {
		panic("store: a batch is open already")
	}
	s.inBatch = true
	t := &s.tx
	t.keepsHistory = false
	clear(t.events)
	if cap(t.events) > maxIdleEvents && len(t.events) < cap(t.events)/4 {
		t.events = nil
	}
	t.events = t.events[:0]
	return t
}

// maxIdleEvents is the largest event buffer that is kept while batches use only a small part of it.
const maxIdleEvents = 4096

// Commit closes the batch.
func (t *Tx) Commit() {
	if t.inRevision {
		panic("store: commit within a revision")
	}
	t.s.inBatch = false
	t.s.table.blocks.repack()
}

// Events returns the changes of the batch so far, in order. The slice stays valid until the next Begin, and the strings in it
// stay valid indefinitely. Clone a string to keep it for long; see the package comment.
func (t *Tx) Events() []Event { return t.events }

// Get returns the current record of a key, including the batch's writes.
func (t *Tx) Get(space Space, key string) (Record, bool) { return t.s.Get(space, key) }

// Range runs a query like [Store.Range], and sees the batch's writes.
func (t *Tx) Range(q Query) (RangeResult, error) { return t.s.Range(q) }

// Row returns the value with which a state machine row was last set.
func (t *Tx) Row(table Table, key []byte) (string, bool) { return t.s.Row(table, key) }

// BeginRevision starts a group of changes that share one revision. wallMillis is their time in the history, in Unix
// milliseconds.
func (t *Tx) BeginRevision(wallMillis int64) {
	if t.inRevision || !t.s.inBatch {
		panic("store: revision begun within a revision or outside of a batch")
	}
	t.inRevision, t.wrote, t.millis = true, false, wallMillis
}

// EndRevision ends the current group of changes. It returns the store's revision, and whether anything changed. Without a
// change, the revision does not advance.
func (t *Tx) EndRevision() (rev uint64, wrote bool) {
	if !t.inRevision {
		panic("store: revision ended that was not begun")
	}
	t.inRevision = false
	if t.wrote && t.s.history.openChunkFull() {
		t.s.closeChunk()
		if !t.keepsHistory {
			t.AutoCompact(t.millis)
		}
	}
	return t.s.revision, t.wrote
}

// KeepHistory stops the remaining revisions of the batch from compacting the history.
func (t *Tx) KeepHistory() { t.keepsHistory = true }

// Put writes a record with the given value and owning session (0 for none). It returns the previous record, or the zero Record.
// On ErrSpace, ErrKeyLimit or ErrValueLimit, nothing changes.
func (t *Tx) Put(space Space, key string, value []byte, session uint64) (prev Record, err error) {
	if err := checkWrite(space, key, len(value), MaxValue); err != nil {
		return Record{}, fmt.Errorf("put: %w", err)
	}
	return t.put(space, key, value, session), nil
}

func checkWrite(space Space, key string, value, maxValue int) error {
	if err := checkSpace(space); err != nil {
		return err
	}
	if err := checkKey(key); err != nil {
		return err
	}
	return checkValue(value, maxValue)
}

func (t *Tx) put(space Space, key string, value []byte, session uint64) (prev Record) {
	s := t.s
	first := t.allocateRevision()
	at := s.recordRow(space, key)
	next, had := Record{Create: s.revision, Mod: s.revision, Version: 1, Session: session}, at.exists()
	if had {
		prev = mustRecord(at.key()[2:], at.value())
		next.Create, next.Version = prev.Create, prev.Version+1
	}
	s.rowBuf = append(append(s.rowBuf[:0], tableRecords, byte(space)), key...)
	s.rowBuf = appendRecord(s.rowBuf, next.Create, next.Mod, next.Version, session)
	s.rowBuf = append(s.rowBuf, value...)
	x := s.write(at, s.rowBuf, keyPrefixBytes+len(key))
	next.Key, next.Value = x.key()[keyPrefixBytes:], x.value()[len(x.value())-len(value):]
	if space == Keys {
		s.sessionKeyIndex.move(key, prev.Session, session)
		if had {
			s.pathQuotas.add(key, 0, len(value)-len(prev.Value))
		} else {
			s.pathQuotas.add(key, 1, len(key)+len(value))
		}
	}
	t.recordEvent(first, Event{Space: space, Record: next, Prev: prev, Millis: t.millis})
	return prev
}

// Delete removes a record and returns it. If the key does not exist, it changes nothing and returns the zero Record.
func (t *Tx) Delete(space Space, key string) (prev Record) {
	s := t.s
	x := s.recordRow(space, key)
	if !x.exists() {
		return Record{}
	}
	if s.history.needsParts(len(x.text)) {
		// The event, the history and the snapshots share one copy, so that a large delete frees blocks as fast as it copies rows.
		x = s.table.detach(x)
		s.savePreimage(x.key(), x.value(), true)
	}
	prev = mustRecord(x.key()[2:], x.value())
	s.remove(x)
	first := t.allocateRevision()
	if space == Keys {
		s.sessionKeyIndex.move(key, prev.Session, 0)
		s.pathQuotas.add(key, -1, -len(key)-len(prev.Value))
	}
	gone := Record{Key: prev.Key, Mod: s.revision}
	t.recordEvent(first, Event{Space: space, Deleted: true, Record: gone, Prev: prev, Millis: t.millis})
	return prev
}

// allocateRevision increments the store's revision at the first change after BeginRevision, and reports whether this is that
// first change.
func (t *Tx) allocateRevision() (first bool) {
	if !t.inRevision {
		panic("store: change outside of a revision")
	}
	if t.wrote {
		return false
	}
	t.wrote = true
	t.s.revision++
	t.s.compactedInclusive = false
	return true
}

// recordEvent adds an event to the batch and to the history.
func (t *Tx) recordEvent(first bool, e Event) {
	t.events = append(growSlice(t.events, 1), e)
	t.s.resize(t.s.history.append(first, &e))
}

// growSlice ensures capacity for n more elements. It doubles a large slice, whereas append would grow it by only a quarter and
// so copy it more often.
func growSlice[T any](list []T, n int) []T {
	if cap(list)-len(list) >= n {
		return list
	}
	return slices.Grow(list, max(n, len(list)))
}

// Set writes a state machine row. The key must have 1 byte to 64 KiB; use big-endian numbers in it to keep their order. The
// caller may reuse key and value afterwards.
func (t *Tx) Set(table Table, key, value []byte) {
	s := t.s
	checkRowSize(len(key), len(value))
	s.rowBuf = append(s.rowBuf[:0], tableRows, byte(table))
	s.rowBuf = append(s.rowBuf, key...)
	s.rowBuf = append(s.rowBuf, value...)
	s.write(s.machineRow(table, key), s.rowBuf, keyPrefixBytes+len(key))
}

// SetLazy is like Set, but stores only the length of the value. Reads, snapshots and hashes get the value from Store.Newest,
// which must be set, and receives an empty stored value. Call [Tx.SavePreimage] before the value changes or the row is deleted:
// the store cannot save the old value for an open snapshot by itself.
func (t *Tx) SetLazy(table Table, key []byte, valueBytes int) {
	s := t.s
	checkRowSize(len(key), valueBytes)
	s.rowBuf = append(append(s.rowBuf[:0], tableRows, byte(table)), key...)
	s.writeLazy(s.machineRow(table, key), s.rowBuf, valueBytes)
}

// checkRowSize panics if a state machine row cannot have a key and a value of these lengths.
func checkRowSize(keyBytes, valueBytes int) {
	if keyBytes == 0 || keyPrefixBytes+keyBytes > maxRowKey || valueBytes < 0 || valueBytes > maxRowValue {
		panic(fmt.Sprintf("store: row with a key of %d and a value of %d bytes", keyBytes, valueBytes))
	}
}

// SavePreimage must be called before a state machine row changes, even lazily without Set. Open snapshots that have not reached the
// row save its old value, which encode returns. See Store.Newest.
func (t *Tx) SavePreimage(table Table, key []byte, encode func() []byte) {
	s := t.s
	if len(s.snapshots) == 0 {
		return
	}
	k := rowKey(table, key)
	if s.isPreimageNeeded(k) && s.machineRow(table, key).exists() {
		s.savePreimage(k, string(encode()), true)
	}
}

// Unset deletes a state machine row, and reports whether it existed.
func (t *Tx) Unset(table Table, key []byte) bool {
	x := t.s.machineRow(table, key)
	if x.exists() {
		t.s.remove(x)
	}
	return x.exists()
}

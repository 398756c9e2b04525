package store

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sort"
)

// A chunk of the history is closed, at the end of a revision, once it has
// chunkEvents events or chunkBytes bytes.
const (
	chunkEvents = 64
	chunkBytes  = 16 << 10
)

// history stores the retained events in chunks, and tracks which revisions can be read.
type history struct {
	rows *rows // stores the closed chunks

	revision           uint64 // revision of the newest change; 1 in an empty store
	compacted          uint64 // the oldest revision that can be read; at most revision
	compactedInclusive bool   // the events of the compacted revision itself are dropped too; see CompactAll

	closedChunks      []chunkInfo // in ascending order, with contiguous revisions
	truncatedMillis   *int64      // wall-clock time of the oldest revision if some of its events were dropped; otherwise nil
	closedBytes       int64       // total size of the closed chunks
	storedEnd         int64       // the storedOffset of the next closed chunk
	openFirstRevision uint64      // first revision of the open chunk, even while the chunk is empty
	openParts         chunkParts  // the finished parts of the open chunk; empty except within a large revision
	openChunk         []byte      // the encoded events of the chunk being filled, after openParts
	openEvents        int         // number of events in the open chunk
	openLastMillis    int64       // wall-clock time of the open chunk's last revision
	openKeyHashes     []uint32    // the hashes of the keys in the open chunk's events

	openChunkCopy string // a copy of openChunk as of the last read
}

// chunkInfo is the in-memory metadata of a closed history chunk.
type chunkInfo struct {
	firstRevision uint64 // first revision in the chunk
	millis        int64  // wall-clock time of the chunk's last revision
	bytes         int64
	compressed    bool  // the chunk was compressed when it was closed or restored
	storedOffset  int64 // the stored size of all chunks that this process has closed or restored before this chunk

	keyHashes []uint32 // the sorted hashes of the keys that the chunk changed in the Keys space
}

// Revision returns the revision of the newest change, or 1 if the store has never changed.
func (h *history) Revision() uint64 { return h.revision }

// Compacted returns the oldest revision that can be read, or 0 if nothing has been compacted. For watches, see WatchableFrom.
func (h *history) Compacted() uint64 { return h.compacted }

// checkRevision returns ErrFuture or ErrCompacted if the store cannot be read at rev.
func (h *history) checkRevision(rev uint64) error {
	switch {
	case rev > h.revision:
		return newRejection(Rejection{Err: ErrFuture, Number: rev, Limit: h.revision}, "revision %d: %v: the newest is %d",
			rev, ErrFuture, h.revision)
	case rev != 0 && rev < h.compacted:
		return newRejection(Rejection{Err: ErrCompacted, Number: rev, Limit: h.compacted}, "revision %d: %v: the oldest kept is %d",
			rev, ErrCompacted, h.compacted)
	}
	return nil
}

// resetOpenChunk empties the open chunk, which will begin with the revision first.
func (h *history) resetOpenChunk(first uint64) {
	h.openFirstRevision, h.openChunk, h.openEvents, h.openChunkCopy = first, h.openChunk[:0], 0, ""
	h.openParts, h.openKeyHashes = chunkParts{}, h.openKeyHashes[:0]
}

// openBytes returns the size of the open chunk.
func (h *history) openBytes() int { return h.openParts.bytes + len(h.openChunk) }

// addClosedChunk appends a chunk to the list of closed chunks. head is the stored form of the chunk's first part, which is
// the whole chunk if it is compressed.
func (h *history) addClosedChunk(m chunkInfo, head string) {
	storedBytes := m.bytes
	m.compressed, m.storedOffset = isCompressed(head), h.storedEnd
	if m.compressed {
		storedBytes = int64(len(head))
	}
	m.keyHashes = h.closeKeyIndex()
	h.storedEnd += storedBytes + int64(keyHashBytes*len(m.keyHashes))
	h.closedChunks = append(h.closedChunks, m)
	h.closedBytes += m.bytes
}

// openChunkFull reports whether the open chunk has enough events or bytes to be closed.
func (h *history) openChunkFull() bool {
	return h.openEvents >= chunkEvents || h.openBytes() >= chunkBytes
}

// append adds an event to the open chunk, and returns the number of bytes added.
func (h *history) append(first bool, e *Event) int {
	size, movable := h.openBytes(), len(e.Record.Key)+len(e.Prev.Value)
	if !h.needsParts(movable) {
		h.openChunk = appendEvent(growSlice(h.openChunk, maxEventOverhead+movable+len(e.Record.Value)), nil, first, e)
	} else {
		h.appendToParts(first, e)
	}
	h.indexEvent(e)
	h.openEvents++
	h.openLastMillis = e.Millis
	return h.openBytes() - size
}

// needsParts reports whether the open chunk is too large to compress once it has so many more bytes.
func (h *history) needsParts(bytes int) bool { return h.openBytes()+bytes > maxCompressedChunkBytes }

// appendToParts adds an event to an open chunk that is too large to compress. The chunk takes over the strings of a large row, and
// of a deleted row, which [Tx.Delete] has detached. It copies the old value of a small row, which would pin its block.
func (h *history) appendToParts(first bool, e *Event) {
	copied, moveTo := maxEventOverhead+len(e.Record.Key)+len(e.Record.Value), &h.openParts
	if !e.Deleted && !h.rows.table.layout.isLarge(len(e.Prev.Value)) {
		moveTo = nil
		copied += len(e.Prev.Value)
	}
	if len(h.openChunk)+copied > copiedPartBytes {
		h.openParts.push(string(h.openChunk))
		h.openChunk = h.openChunk[:0]
	}
	h.openChunk, h.openChunkCopy = appendEvent(growSlice(h.openChunk, copied), moveTo, first, e), ""
}

// openText returns a copy of openChunk.
func (h *history) openText() string {
	if len(h.openChunkCopy) != len(h.openChunk) {
		h.openChunkCopy = string(h.openChunk)
	}
	return h.openChunkCopy
}

// closeChunk stores the open chunk as a history row, and starts a new open chunk.
func (h *history) closeChunk() {
	h.rows.resize(-h.openBytes())
	head := h.rows.putChunk(chunkKey(h.openFirstRevision), h.openParts, h.openChunk)
	h.addClosedChunk(chunkInfo{firstRevision: h.openFirstRevision, millis: h.openLastMillis, bytes: int64(h.openBytes())}, head)
	h.resetOpenChunk(h.revision + 1)
	if cap(h.openChunk) > 4*chunkBytes {
		h.openChunk = nil // release the buffer after an unusually large revision
	}
}

// closedChunkKey returns the row key of the i-th closed chunk, which contains its first revision. If that revision is truncated,
// the key also contains the revision's wall-clock time, which is otherwise stored in its first event.
func (h *history) closedChunkKey(i int) string {
	key := chunkKey(h.closedChunks[i].firstRevision)
	if i == 0 && h.truncatedMillis != nil {
		key = string(binary.BigEndian.AppendUint64([]byte(key), uint64(*h.truncatedMillis)))
	}
	return key
}

// replay calls fn for each retained event with a revision >= from, in order, until fn returns false. The event is reused between
// calls.
func (h *history) replay(from uint64, fn func(e *Event) bool) {
	if from > h.revision {
		return
	}
	var e Event
	for i := h.chunkIndex(from); i <= len(h.closedChunks); i++ {
		r := h.chunkReader(i)
		for r.next(&e) {
			h.rows.engine.examined++
			if e.Revision() >= from && !fn(&e) {
				return
			}
		}
		if r.corrupt {
			panic("store: a chunk of the history cannot be decoded")
		}
	}
}

// chunkReader returns a reader for the i-th closed chunk, or for the open chunk if i is the number of closed chunks.
func (h *history) chunkReader(i int) eventReader {
	if i == len(h.closedChunks) {
		if h.openParts.bytes == 0 {
			return readChunk(h.openFirstRevision, h.openText())
		}
		parts := chunkParts{slices.Clip(h.openParts.list), h.openParts.bytes}
		parts.push(h.openText())
		r := readChunk(h.openFirstRevision, parts.pop())
		r.tail = parts
		return r
	}
	key := h.closedChunkKey(i)
	stored, tail := h.rows.storedChunk(key)
	return readChunkRow(key, h.rows.compressor.text(stored), tail)
}

// isTemporary reports whether the events of a retained revision are read from a temporary copy of their chunk.
func (h *history) isTemporary(rev uint64) bool {
	i := h.chunkIndex(rev)
	if i == len(h.closedChunks) {
		return h.openParts.bytes == 0
	}
	return h.closedChunks[i].compressed
}

// chunkIndex returns the argument of chunkReader for the chunk that contains a revision, or else for the oldest chunk.
func (h *history) chunkIndex(rev uint64) int {
	if rev >= h.openFirstRevision {
		return len(h.closedChunks)
	}
	return max(0, sort.Search(len(h.closedChunks), func(i int) bool { return h.closedChunks[i].firstRevision > rev })-1)
}

// Since returns the events starting at revision from, in whole revisions, and the revision to continue from. It returns at least
// one revision if there is any, and beyond that at most maxEvents events or maxBytes bytes of keys, values and previous values.
// For a future revision it returns no events, and next equals from. It returns ErrCompacted if from is below WatchableFrom.
func (h *history) Since(from uint64, maxEvents, maxBytes int) (events []Event, next uint64, err error) {
	if kept := h.WatchableFrom(); from < kept {
		return nil, 0, fmt.Errorf("events since revision %d: %w: they are kept from revision %d on", from, ErrCompacted, kept)
	}
	if from > h.revision {
		return nil, from, nil
	}
	bytes, finished := 0, 0 // finished counts the events of completely read revisions
	h.replay(from, func(e *Event) bool {
		if len(events) > 0 && e.Revision() != events[len(events)-1].Revision() {
			finished = len(events)
		}
		bytes += len(e.Record.Key) + len(e.Record.Value) + len(e.Prev.Value)
		if finished > 0 && (len(events) >= maxEvents || bytes > maxBytes) {
			events = events[:finished]
			next = events[finished-1].Revision() + 1
			return false
		}
		if events == nil {
			events = make([]Event, 0, min(h.revision-e.Revision()+1, chunkEvents))
		}
		events = h.collectEvent(events, e)
		return true
	})
	if next == 0 {
		next = h.revision + 1
	}
	return events, next, nil
}

// collectEvent appends e to events. For a large revision it allocates the whole list at once, because growing the list in steps would
// take five times the memory.
func (h *history) collectEvent(events []Event, e *Event) []Event {
	const manyEvents = 1024
	if rev := e.Revision(); len(events) == manyEvents && events[0].Revision() == rev {
		count := 0
		h.replay(rev, func(e *Event) bool {
			count++
			return e.Revision() == rev
		})
		events = slices.Grow(events, count-len(events))
	}
	return append(events, *e)
}

// ChangesAt returns the retained events of one revision. It returns no events for a compacted revision, and only the last events
// while the revision is being dropped.
func (h *history) ChangesAt(rev uint64) (events []Event) {
	h.replay(rev, func(e *Event) bool {
		if e.Revision() == rev {
			events = h.collectEvent(events, e)
		}
		return e.Revision() == rev
	})
	return events
}

// WatchableFrom returns the oldest revision that Since accepts. This is Compacted, or the revision after it if even the newest
// revision has been dropped for its age.
func (h *history) WatchableFrom() uint64 {
	if oldest := h.oldestCompleteRevision(); oldest > 2 {
		return max(h.compacted, oldest)
	}
	return h.compacted
}

// chunksPerStep limits the chunks that one compaction step drops, so that no log entry is delayed for long. Closing a chunk also
// runs a step, so compaction normally keeps up. If it falls behind, because old chunks are smaller than new chunks, a step drops
// catchUpChunksPerStep; otherwise history would fill the store.
const (
	chunksPerStep        = 2
	catchUpChunksPerStep = 20
)

// maxChunksToDrop returns how many chunks the next compaction step may drop.
func (s *Store) maxChunksToDrop() int {
	maxBytes := s.options.QuotaBytes / historyQuotaDivisor
	if s.Gradual && maxBytes > 0 && s.history.closedBytes > maxBytes+maxBytes/4 {
		return catchUpChunksPerStep
	}
	return chunksPerStep
}

// Compact drops the history before revision rev. Reads and watches at rev and later still work. AutoCompact frees the memory
// gradually. Compact returns ErrCompacted if rev is not above Compacted, and ErrFuture if rev is above Revision; nothing changes
// on error.
func (t *Tx) Compact(rev uint64) error {
	h := &t.s.history
	switch {
	case rev <= h.compacted:
		return fmt.Errorf("compact to revision %d: %w: it is compacted to revision %d already", rev, ErrCompacted, h.compacted)
	case rev > h.revision:
		return fmt.Errorf("compact to revision %d: %w: the newest is %d", rev, ErrFuture, h.revision)
	}
	h.compacted = rev
	t.dropChunksBelow(rev)
	t.discardSummary()
	return nil
}

// CompactAll compacts to the newest revision, and also drops that revision's own events. They may be most of the history, and a
// full store accepts no later revision that would release them. Watches continue from the next revision.
func (t *Tx) CompactAll() {
	h := &t.s.history
	h.compacted, h.compactedInclusive = h.revision, true
	t.dropChunksBelow(h.firstRetainedRevision())
	t.discardSummary()
}

// firstRetainedRevision returns the first revision whose events compaction keeps.
func (h *history) firstRetainedRevision() uint64 {
	if h.compactedInclusive {
		return h.compacted + 1
	}
	return h.compacted
}

// History may fill 1/historyQuotaDivisor of the quota. Without this limit, frequent changes to a large record would fill the
// whole quota.
const historyQuotaDivisor = 4

// AutoCompact advances the compacted revision according to the age, count and size limits, and drops a few chunks below it. The
// state machine calls it after every log entry, outside of a revision, with the cell's wall-clock time in Unix milliseconds.
// Closing a chunk also calls it.
func (t *Tx) AutoCompact(nowMillis int64) {
	h := &t.s.history
	if !t.s.summary.stored {
		t.s.summary.from = h.WatchableFrom()
	}
	upTo, size := h.firstRetainedRevision(), h.closedBytes
	for i := range min(len(h.closedChunks), t.s.maxChunksToDrop()) {
		if !h.exceedsRetention(i, size, nowMillis) {
			break
		}
		following := h.revisionAfterChunk(i)
		size -= h.closedChunks[i].bytes
		// The age limit drops even the newest chunk. Otherwise a store filled by one huge revision would accept no further
		// revision, and stay full.
		upTo = max(upTo, following)
		h.compacted = max(h.compacted, min(following, h.revision))
	}
	t.dropChunksBelow(upTo)
	if t.s.Summarize {
		t.saveSummary()
	} else {
		t.discardSummary()
	}
}

// exceedsRetention reports whether the i-th closed chunk should be dropped by revision count, age or size. size is the total
// size of this chunk and all newer closed chunks.
func (h *history) exceedsRetention(i int, size, nowMillis int64) bool {
	o, following := &h.rows.options, h.revisionAfterChunk(i)
	tooMany := following <= h.revision && h.revision-following+1 >= o.KeepRevisions
	tooOld := h.closedChunks[i].millis <= nowMillis-o.KeepMillis-o.clockCorrection(following-1)
	// The size limit never drops the newest chunk, from which watches continue.
	tooLarge := o.QuotaBytes > 0 && size > o.QuotaBytes/historyQuotaDivisor && i+1 < len(h.closedChunks)
	return tooMany || tooOld || tooLarge
}

// Compacting reports whether the next AutoCompact will drop history.
func (h *history) Compacting(nowMillis int64) bool {
	return len(h.closedChunks) > 0 &&
		(h.revisionAfterChunk(0) <= h.firstRetainedRevision() || h.exceedsRetention(0, h.closedBytes, nowMillis))
}

// Aging reports whether there is history that AutoCompact will drop as time passes.
func (h *history) Aging() bool {
	return len(h.closedChunks) > 0 && h.revisionAfterChunk(0) <= h.revision
}

// revisionAfterChunk returns the first revision after the i-th closed chunk.
func (h *history) revisionAfterChunk(i int) uint64 {
	if i+1 < len(h.closedChunks) {
		return h.closedChunks[i+1].firstRevision
	}
	return h.openFirstRevision
}

// oldestCompleteRevision returns the first revision whose events are all retained.
func (h *history) oldestCompleteRevision() uint64 {
	switch {
	case len(h.closedChunks) == 0:
		return h.openFirstRevision
	case h.truncatedMillis != nil:
		return h.closedChunks[0].firstRevision + 1
	}
	return h.closedChunks[0].firstRevision
}

// dropChunksBelow drops a limited number of chunks that lie entirely below revision upTo. Of a very long chunk it drops only the
// first part.
func (t *Tx) dropChunksBelow(upTo uint64) {
	s, h := t.s, &t.s.history
	for range s.maxChunksToDrop() {
		if len(h.closedChunks) == 0 || h.revisionAfterChunk(0) > upTo {
			return
		}
		key, r := h.closedChunkKey(0), h.chunkReader(0)
		t.dropEvents(&r)
		h.closedBytes -= h.closedChunks[0].bytes
		h.truncatedMillis = nil
		if r.d.rest != "" {
			h.truncateOldestChunk(&r)
			s.replaceChunk(key, h.closedChunkKey(0), r.d.rest, r.tail)
			continue
		}
		s.dropChunk(key)
		h.closedChunks = h.closedChunks[1:]
	}
}

// truncateOldestChunk updates the metadata of the oldest chunk to cover only the events that r has not read.
func (h *history) truncateOldestChunk(r *eventReader) {
	m := &h.closedChunks[0]
	m.firstRevision, m.bytes = r.revision, int64(len(r.d.rest)+r.tail.bytes)
	h.closedBytes += m.bytes
	if r.d.rest[0]&eventFirst != 0 {
		m.firstRevision++
	} else {
		h.truncatedMillis = new(r.millis)
	}
}

// dropEvents reads a chunk's events, passes them to Store.Dropped, and removes the disposable records that they last wrote. If
// the store is Gradual, it stops after Options.DropEvents events, but never between the events of a lock's holders and the event
// of the lock's record.
func (t *Tx) dropEvents(r *eventReader) {
	s := t.s
	var e Event
	for n := 0; (!s.Gradual || n < s.options.DropEvents || e.Space == Holders) && r.next(&e); n++ {
		if s.Dropped != nil {
			s.Dropped(&e)
		}
		if s.Summarize && e.Space == Keys {
			s.summary.add(e.Record.Key, e.Revision())
		}
		if e.Deleted || e.Space == Keys || s.options.Disposable == nil || !s.options.Disposable(e.Space, e.Record) {
			continue
		}
		now, ok := s.Get(e.Space, e.Record.Key)
		if ok && now.Mod == e.Record.Mod && now.Version == e.Record.Version {
			s.remove(s.recordRow(e.Space, e.Record.Key))
		}
	}
}

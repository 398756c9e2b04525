package store

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/conch-lock/conch/internal/ordered"
)

// snapshotMagic starts a snapshot. The format, with numbers as uvarints, is:
//
//	magic
//	revision, compacted revision, flags
//	first revision, length and bytes of the open chunk
//	every row in order: length of the key, length of the value, key, value
//	0, number of rows
const snapshotMagic = "conch store 1\n"

// snapshotPieceBytes is the approximate size of the pieces that Next returns. Larger rows are split across pieces.
const snapshotPieceBytes = 64 << 10

// Snapshot is an incremental, point-in-time serialization of the whole store. Its bytes depend only on the state when it was
// started. Several snapshots may be open at once. Each keeps the old values of the rows that change ahead of its cursor, so
// finish or close it promptly.
type Snapshot struct {
	s         *Store
	pending   []byte     // starts the next piece: the encoded header, or the rest of a decompressed chunk
	valueRest string     // the part of the last row's value that Next has not returned yet
	valueTail chunkParts // the parts of that value after valueRest
	rows      uint64     // number of rows written

	lockEventsOnly bool   // see SnapshotForBackup
	lockEvents     []byte // reusable buffer for the lock events of a chunk
	omittedBytes   int    // how many bytes of history the current piece has read and omitted

	snapshotProgress
}

// snapshotProgress is the part of a snapshot that writes to the store must consult and update.
type snapshotProgress struct {
	cursor        string                        // key of the last row written; "" before the first row
	ended         bool                          // all rows and the end marker have been written
	preimages     ordered.Map[string, preimage] // old values of the rows that changed ahead of the cursor, by key
	preimageBytes int64                         // estimated memory of preimages
}

// preimage is a row's value at the start of a snapshot, saved because the row changed before the cursor reached it. It is kept
// until the snapshot is closed, because removing it from the tree costs more than writing it.
type preimage struct {
	value   string
	tail    *chunkParts // the rest of a history chunk, or nil
	existed bool        // false if the row was created after the snapshot started
}

// The flags in a snapshot's header. The first releases know only flagFull.
const (
	flagFull               = 1
	flagCompactedInclusive = 2
)

// Snapshot starts a snapshot of the current state. No batch may be open.
func (s *Store) Snapshot() *Snapshot {
	if s.inBatch {
		panic("store: snapshot within a batch")
	}
	w := &Snapshot{s: s, preimages: ordered.NewMap[string, preimage]()}
	flags := uint64(0)
	if s.quotaReached {
		flags |= flagFull
	}
	if s.compactedInclusive {
		flags |= flagCompactedInclusive
	}
	b := append([]byte(nil), snapshotMagic...)
	b = binary.AppendUvarint(b, s.revision)
	b = binary.AppendUvarint(b, s.compacted)
	b = binary.AppendUvarint(b, flags)
	b = binary.AppendUvarint(b, s.history.openFirstRevision)
	b = binary.AppendUvarint(b, uint64(len(s.history.openChunk)))
	w.pending = append(b, s.history.openChunk...)
	s.snapshots = append(s.snapshots, &w.snapshotProgress)
	return w
}

// SnapshotBytes estimates the size of a snapshot of the current state, in constant time. It omits the snapshot's header and the
// length prefixes of the rows.
func (s *Store) SnapshotBytes() int64 {
	count := int64(s.table.len() + len(s.closedChunks))
	return s.bytes - count*rowOverhead
}

// Close releases the snapshot, whether or not it was read to the end. It is idempotent.
func (w *Snapshot) Close() {
	if w.s == nil {
		return
	}
	w.s.snapshots = slices.DeleteFunc(w.s.snapshots, func(o *snapshotProgress) bool { return o == &w.snapshotProgress })
	w.s.closeEngineIfUnused()
	w.s, w.preimages, w.ended, w.pending, w.valueRest, w.valueTail = nil, nil, true, nil, "", chunkParts{}
}

// PreimageBytes returns the estimated memory of the old rows that the snapshot has saved. It grows with each change ahead of the cursor,
// until Close.
func (w *Snapshot) PreimageBytes() int64 { return w.preimageBytes }

// Next returns the next piece of the snapshot, and whether it is the last piece. It uses buf if its capacity suffices (a little
// over 64 KiB). The pieces of a backup can be much smaller.
func (w *Snapshot) Next(buf []byte) (piece []byte, done bool) {
	b := append(buf[:0], w.pending...)
	w.pending, w.omittedBytes = w.pending[:0], 0
	for {
		n := min(len(w.valueRest), max(0, snapshotPieceBytes-len(b)))
		b, w.valueRest = append(b, w.valueRest[:n]...), w.valueRest[n:]
		switch {
		case len(w.valueRest) > 0 || w.isPieceFull(b):
			return b, false
		case w.valueTail.bytes > 0:
			w.valueRest = w.valueTail.pop()
			continue
		case w.ended:
			return b, true
		}
		b = w.appendRows(b)
	}
}

// isPieceFull reports whether the piece b must end. Omitted bytes count too, because reading them delays the caller.
func (w *Snapshot) isPieceFull(b []byte) bool { return len(b)+w.omittedBytes >= snapshotPieceBytes }

// appendRows appends rows to b until the piece is full, a row has further parts, or no row is left.
func (w *Snapshot) appendRows(b []byte) []byte {
	emit := func(key, value string, tail *chunkParts) bool {
		w.valueTail = chunkParts{}
		if tail != nil {
			w.valueTail = *tail
		}
		b = w.appendRow(b, key, value)
		return !w.isPieceFull(b) && tail == nil
	}
	from := w.cursor
	if from != "" {
		from += "\x00" // the smallest key after the cursor
	}
	images, more := w.preimages.Seek(from)
	going := true
	// emitPreimages emits the preimages up to and including key, or all of them. A preimage of key itself replaces the current
	// row.
	emitPreimages := func(key string, all bool) (replaced bool) {
		for going && more {
			imageKey, i := images.Key(), images.Value()
			if !all && imageKey > key {
				break
			}
			more = images.Next()
			replaced = imageKey == key
			w.cursor = imageKey
			if i.existed {
				going = emit(imageKey, i.value, i.tail)
			}
		}
		return replaced
	}
	w.s.ascend(from, func(key, value string) bool {
		if !emitPreimages(key, false) && going {
			going = emit(key, w.s.currentValue(key, value), w.s.tailOf(key))
		}
		return going
	})
	if going {
		emitPreimages("", true)
	}
	if going {
		b = append(b, 0)
		b = binary.AppendUvarint(b, w.rows)
		w.ended = true
	}
	return b
}

// appendRow appends a row to b, and keeps the part of its value that exceeds the piece for the next piece.
func (w *Snapshot) appendRow(b []byte, key, value string) []byte {
	var chunk []byte
	switch {
	case key[0] != tableHistory:
	case w.lockEventsOnly:
		text := w.s.compressor.text(value)
		w.lockEvents = appendLockEvents(w.lockEvents[:0], readChunkRow(key, text, w.valueTail))
		w.omittedBytes += max(0, len(text)+w.valueTail.bytes-len(w.lockEvents))
		chunk, value, w.valueTail = w.lockEvents, "", chunkParts{}
	case isCompressed(value):
		chunk, value = w.s.compressor.decompress(value), ""
	}
	b = binary.AppendUvarint(b, uint64(len(key)))
	b = binary.AppendUvarint(b, uint64(len(value)+len(chunk)+w.valueTail.bytes))
	b = append(b, key...)
	w.cursor = key
	w.rows++
	n := min(len(value)+len(chunk), max(0, snapshotPieceBytes-len(b)))
	if chunk != nil {
		w.pending = append(w.pending, chunk[n:]...)
		return append(b, chunk[:n]...)
	}
	w.valueRest = value[n:]
	return append(b, value[:n]...)
}

// currentValue returns the up-to-date value of a row, applying the Newest hook to state machine rows.
func (r *rows) currentValue(key, value string) string {
	if r.Newest == nil || key[0] != tableRows {
		return value
	}
	return r.Newest(Table(key[1]), key[2:], value)
}

// savePreimage saves a row's old value in every open snapshot that has not reached the row yet. The strings must pin no block, so
// that PreimageBytes covers what the snapshot keeps in memory.
func (r *rows) savePreimage(key, was string, had bool) {
	for _, w := range r.snapshots {
		if w.needsPreimage(key) {
			image := preimage{value: was, existed: had}
			if tail := r.tailOf(key); had && tail != nil {
				image.tail = tail
				w.preimageBytes += int64(tail.bytes)
			}
			w.preimages.Set(key, image)
			w.preimageBytes += int64(len(key) + len(was) + rowOverhead)
		}
	}
}

// saveRowPreimage is savePreimage for a row of the table that is about to change or, unless it existed, has just been added.
func (r *rows) saveRowPreimage(x row, existed bool) {
	switch {
	case !r.isPreimageNeeded(x.key()):
	case existed:
		x = r.table.detach(x)
		r.savePreimage(x.key(), x.value(), true)
	default:
		r.savePreimage(strings.Clone(x.key()), "", false)
	}
}

// isPreimageNeeded reports whether any open snapshot needs the old value of a row.
func (r *rows) isPreimageNeeded(key string) bool {
	return slices.ContainsFunc(r.snapshots, func(w *snapshotProgress) bool { return w.needsPreimage(key) })
}

// needsPreimage reports whether the snapshot has neither written the row nor saved its old value.
func (w *snapshotProgress) needsPreimage(key string) bool {
	if w.ended || key <= w.cursor {
		return false
	}
	_, has := w.preimages.Get(key)
	return !has
}

// Hash returns the SHA-256 of a snapshot of the current state. It scans the whole state in one call; where that takes too long,
// hash a Snapshot piece by piece. No batch may be open.
func (s *Store) Hash() [sha256.Size]byte {
	w := s.Snapshot()
	defer w.Close()
	h := sha256.New()
	buf := make([]byte, 0, 2*snapshotPieceBytes)
	for {
		piece, done := w.Next(buf)
		h.Write(piece)
		if done {
			return [sha256.Size]byte(h.Sum(nil))
		}
	}
}

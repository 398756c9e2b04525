package store

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
)

// ErrSnapshot means that the data given to Restore is not a snapshot of a store.
var ErrSnapshot = errors.New("not a snapshot of a store")

// RestoreBuffer is the size of Restore's read buffer. A bufio.Reader of at least this size is used directly.
const RestoreBuffer = 16 << 10

// Restore builds a store from a snapshot, reading r up to io.EOF. o must be the cell's options. It returns ErrSnapshot if the
// data is corrupt, incomplete or followed by other data, and passes read errors through.
func Restore(o Options, r io.Reader) (*Store, error) {
	s := New(o)
	l := loader{s: s, r: bufio.NewReaderSize(r, RestoreBuffer)}
	s.Begin()
	err := l.load()
	s.tx.Commit()
	if err != nil {
		s.Close()
		return nil, fmt.Errorf("restore, byte %d: %w", l.offset, err)
	}
	return s, nil
}

// loader reads a snapshot into an empty store.
type loader struct {
	s            *Store
	r            *bufio.Reader
	offset       int64 // bytes read
	lastKey      string
	rows         uint64
	openChunk    string
	next         uint64 // the revision at which the next chunk must begin; 0 if not known yet
	millis       int64  // wall-clock time of the last event read
	quotaReached bool
	scratch      []byte
}

func corruptError(format string, a ...any) error {
	return fmt.Errorf("%w: %s", ErrSnapshot, fmt.Sprintf(format, a...))
}

// load reads the whole snapshot into the store.
func (l *loader) load() error {
	if err := l.readHeader(); err != nil {
		return err
	}
	for {
		more, err := l.readRow()
		if err != nil {
			return err
		}
		if !more {
			break
		}
	}
	if n, err := l.uvarint(); err != nil {
		return err
	} else if n != l.rows {
		return corruptError("%d rows where %d are announced", l.rows, n)
	}
	if _, err := l.r.ReadByte(); err == nil {
		return corruptError("something follows its end")
	} else if err != io.EOF {
		return err
	}
	return l.finish()
}

func (l *loader) readHeader() error {
	magic, err := l.readString(uint64(len(snapshotMagic)), 1<<10)
	if err != nil {
		return err
	}
	if magic != snapshotMagic {
		return corruptError("it begins with %q, not with %q", magic, snapshotMagic)
	}
	var numbers [5]uint64
	for i := range numbers {
		numbers[i], err = l.uvarint()
		if err != nil {
			return err
		}
	}
	s := l.s
	s.revision, s.compacted, s.history.openFirstRevision = numbers[0], numbers[1], numbers[3]
	if s.revision == 0 || s.compacted > s.revision || numbers[2] > flagFull|flagCompactedInclusive ||
		s.history.openFirstRevision < 2 || s.history.openFirstRevision > s.revision+1 || s.revision+1 == 0 {
		return corruptError("revision %d, compacted %d, marks %d, open chunk from %d", numbers[0], numbers[1], numbers[2], numbers[3])
	}
	l.quotaReached, s.compactedInclusive = numbers[2]&flagFull != 0, numbers[2]&flagCompactedInclusive != 0
	l.openChunk, err = l.readString(numbers[4], chunkBytes)
	return err
}

// readRow loads the next row into the store. It returns false at the end marker.
func (l *loader) readRow() (more bool, err error) {
	keys, err := l.uvarint()
	if err != nil || keys == 0 {
		return false, err
	}
	values, err := l.uvarint()
	if err != nil {
		return false, err
	}
	key, err := l.readString(keys, maxRowKey)
	if err != nil {
		return false, err
	}
	var value string // allocated separately from the key, which outlives the value
	var tail chunkParts
	if key[0] == tableHistory && values > restoredPartBytes {
		tail, err = l.readLargeChunk(values)
		value = tail.pop()
	} else {
		value, err = l.readString(values, maxRowValue)
	}
	if err != nil {
		return false, err
	}
	if key <= l.lastKey {
		return false, corruptError("rows out of order")
	}
	l.lastKey = key
	l.rows++
	switch key[0] {
	case tableHistory:
		return true, l.loadChunk(key, value, tail)
	case tableRecords:
		err = l.loadRecord(key, value)
	case tableRows:
		if len(key) < 3 {
			err = corruptError("row without a key")
		}
	default:
		err = corruptError("row of table %q, which does not exist", key[0])
	}
	if err != nil {
		return false, err
	}
	l.s.load(key, value)
	return true, nil
}

// restoredPartBytes is how much of a large chunk is read at a time.
const restoredPartBytes = 1 << 20

// readLargeChunk reads a history chunk of n bytes into parts of whole events, so that no large buffer is needed.
func (l *loader) readLargeChunk(n uint64) (parts chunkParts, err error) {
	const maxEventBytes = maxEventOverhead + MaxKey + 2*MaxValue
	var e Event
	rest := "" // the beginning of an event
	for n > 0 && len(rest) <= maxEventBytes {
		block, err := l.readString(min(n, restoredPartBytes), restoredPartBytes)
		if err != nil {
			return chunkParts{}, err
		}
		n -= uint64(len(block))
		text := rest + block
		rest = text
		// This finds only the ends of the events. loadChunk validates them against their real revisions.
		for r := readTruncatedChunk(math.MaxInt64, 0, text); r.next(&e); {
			rest = r.d.rest
		}
		parts.push(strings.Clone(text[:len(text)-len(rest)]))
	}
	if rest != "" {
		return chunkParts{}, corruptError("a chunk of history has an event that cannot be read")
	}
	return parts, nil
}

// loadChunk validates a history row, whose chunk consists of value followed by tail, and adds the row to the store.
func (l *loader) loadChunk(key, value string, tail chunkParts) error {
	if len(key) != chunkKeyBytes && len(key) != truncatedChunkKeyBytes {
		return corruptError("history with a key of %d bytes", len(key))
	}
	first := binary.BigEndian.Uint64([]byte(key[1:]))
	switch {
	case l.next == 0 && (first < 2 || first > max(2, l.s.compacted+1)):
		return corruptError("history begins with revision %d, compacted to %d", first, l.s.compacted)
	case l.next != 0 && first != l.next:
		return corruptError("history goes on with revision %d where %d is due", first, l.next)
	}
	if value == "" {
		return corruptError("a chunk of history without events")
	}
	r := readChunk(first, value)
	if len(key) == truncatedChunkKeyBytes {
		millis := int64(binary.BigEndian.Uint64([]byte(key[chunkKeyBytes:])))
		if l.next != 0 || first > l.s.compacted || value[0]&eventFirst != 0 {
			return corruptError("a part of revision %d, compacted to %d", first, l.s.compacted)
		}
		r, l.s.truncatedMillis = readTruncatedChunk(first, millis, value), &millis
	}
	r.tail = tail
	if _, err := l.scanEvents(r); err != nil {
		return err
	}
	size := len(value) + tail.bytes
	if tail.bytes == 0 {
		value = l.s.compressor.compress(value)
	}
	l.s.insertChunk(key, value, tail)
	l.s.resize(len(key) + size + rowOverhead)
	l.s.history.addClosedChunk(chunkInfo{firstRevision: first, millis: l.millis, bytes: int64(size)}, value)
	return nil
}

// scanEvents validates the events of a chunk, and returns their number.
func (l *loader) scanEvents(r eventReader) (n int, err error) {
	first := r.revision
	var e Event
	for r.next(&e) {
		n++
	}
	if r.corrupt || r.revision > l.s.revision {
		return 0, corruptError("events after revision %d cannot be read", first)
	}
	l.next, l.millis = r.revision+1, r.millis
	return n, nil
}

func (l *loader) loadRecord(key, value string) error {
	if len(key) < 3 || len(key) > 2+MaxKey || Space(key[1]) >= numSpaces {
		return corruptError("record with a key of %d bytes", len(key))
	}
	space := Space(key[1])
	r, ok := decodeRecord(key[2:], value)
	if !ok || r.Mod > l.s.revision || len(r.Value) > MaxValue {
		return corruptError("record of key %q cannot be read", key[2:])
	}
	if space == Keys {
		l.s.sessionKeyIndex.move(r.Key, 0, r.Session)
	}
	return nil
}

// finish restores the open chunk, and checks that the history is complete.
func (l *loader) finish() error {
	s, h := l.s, &l.s.history
	s.buildIndexes()
	if len(h.closedChunks) > 0 && h.openFirstRevision != l.next {
		return corruptError("open chunk from revision %d where %d is due", h.openFirstRevision, l.next)
	}
	if len(h.closedChunks) == 0 && h.openFirstRevision > max(2, s.compacted+1) {
		return corruptError("history begins with revision %d, compacted to %d", h.openFirstRevision, s.compacted)
	}
	n, err := l.scanEvents(readChunk(h.openFirstRevision, l.openChunk))
	if err != nil {
		return err
	}
	if l.next != s.revision+1 {
		return corruptError("history ends before revision %d, newest is %d", l.next, s.revision)
	}
	h.openChunk, h.openEvents, h.openLastMillis = []byte(l.openChunk), n, l.millis
	if h.openChunkFull() {
		return corruptError("open chunk with %d events and %d bytes", n, len(l.openChunk))
	}
	s.resize(len(h.openChunk))
	s.quotaReached = l.quotaReached
	return s.loadSummary()
}

func (l *loader) uvarint() (uint64, error) {
	var v uint64
	for shift := 0; shift < 64; shift += 7 {
		c, err := l.r.ReadByte()
		if err != nil {
			return 0, l.wrapReadError(err)
		}
		l.offset++
		if shift == 63 && c > 1 {
			break
		}
		v |= uint64(c&0x7f) << shift
		if c < 0x80 {
			if c == 0 && shift > 0 {
				return 0, corruptError("a number written longer than it is")
			}
			return v, nil
		}
	}
	return 0, corruptError("a number of more than 64 bits")
}

// readString reads a string of n bytes, and fails if n exceeds limit. It allocates memory only for bytes that actually arrive.
func (l *loader) readString(n, limit uint64) (string, error) {
	if n > limit {
		return "", corruptError("a length of %d bytes where at most %d are allowed", n, limit)
	}
	if n <= RestoreBuffer { // fast path for nearly all rows, without a second copy
		piece, err := l.r.Peek(int(n))
		l.offset += int64(len(piece))
		if err != nil {
			return "", l.wrapReadError(err)
		}
		text := string(piece)
		_, err = l.r.Discard(int(n))
		return text, err
	}
	l.scratch = l.scratch[:0]
	for left := int(n); left > 0; {
		step := min(left, 64<<10)
		l.scratch = slices.Grow(l.scratch, step)
		at := len(l.scratch)
		m, err := io.ReadFull(l.r, l.scratch[at:at+step])
		l.scratch = l.scratch[:at+m]
		l.offset += int64(m)
		if err != nil {
			return "", l.wrapReadError(err)
		}
		left -= step
	}
	return string(l.scratch), nil
}

// wrapReadError turns an unexpected end of input into ErrSnapshot, and returns other errors unchanged.
func (l *loader) wrapReadError(err error) error {
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return corruptError("it ends too early")
	}
	return err
}

package store

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// ErrSnapshot means that the data given to Restore is not a snapshot of a store.
var ErrSnapshot = errors.New("not a snapshot of a store")

// RestoreBuffer is the size of Restore's read buffer. A bufio.Reader of at least this size is used directly.
const RestoreBuffer = 16 << 10

// Restore builds a store from a snapshot, reading r up to io.EOF. o must be the cell's options. It returns ErrSnapshot if the
// data is corrupt, incomplete or followed by other data, and passes read errors through.
func Restore(o Options, r io.Reader) (*Store, error) { return restoreInto(New(o), r) }

// restoreInto fills an empty store from a snapshot, or closes the store on an error.
func restoreInto(s *Store, r io.Reader) (*Store, error) {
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
	lastKey      []byte
	rows         uint64
	openChunk    string
	next         uint64 // the revision at which the next chunk must begin; 0 if not known yet
	millis       int64  // wall-clock time of the last event read
	quotaReached bool
	buf          []byte // the bytes of the current row or string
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
	l.buf = l.buf[:0]
	if err := l.readMore(keys, maxRowKey); err != nil {
		return false, err
	}
	if bytes.Compare(l.buf, l.lastKey) <= 0 {
		return false, corruptError("rows out of order")
	}
	l.lastKey = append(l.lastKey[:0], l.buf...)
	l.rows++
	switch l.buf[0] {
	case tableHistory:
		return true, l.readHistoryRow(string(l.buf), values)
	case tableRecords, tableRows:
		return true, l.readTableRow(values)
	}
	return false, corruptError("row of table %q, which does not exist", l.buf[0])
}

// readTableRow loads the record or state machine row whose key is in buf. The row goes from buf into its block without an allocation.
func (l *loader) readTableRow(valueBytes uint64) error {
	keyBytes := len(l.buf)
	if keyBytes <= keyPrefixBytes {
		return corruptError("row without a key")
	}
	if err := l.readMore(valueBytes, maxRowValue); err != nil {
		return err
	}
	x := l.s.table.addLast(l.buf, keyBytes)
	if x.key()[0] == tableRecords {
		if err := l.loadRecord(x.key(), x.value()); err != nil {
			return err
		}
	}
	l.s.account(x.key(), 1, len(l.buf)+rowOverhead)
	return nil
}

// readHistoryRow loads a history chunk of n bytes.
func (l *loader) readHistoryRow(key string, n uint64) (err error) {
	var head string
	var tail chunkParts
	if n > restoredPartBytes {
		tail, err = l.readLargeChunk(n)
		head = tail.pop()
	} else {
		head, err = l.readString(n, restoredPartBytes)
	}
	if err != nil {
		return err
	}
	return l.loadChunk(key, head, tail)
}

// restoredPartBytes is how much of a large chunk is read at a time.
const restoredPartBytes = 1 << 20

// readLargeChunk reads a history chunk of n bytes into parts of whole events, so that no large buffer is needed.
func (l *loader) readLargeChunk(n uint64) (parts chunkParts, err error) {
	const maxEventBytes = maxEventOverhead + MaxKey + 2*MaxValue
	rest := "" // the beginning of an event
	for n > 0 && len(rest) <= maxEventBytes {
		block, err := l.readString(min(n, restoredPartBytes), restoredPartBytes)
		if err != nil {
			return chunkParts{}, err
		}
		n -= uint64(len(block))
		text := rest + block
		whole := wholeEventBytes(text)
		parts.push(strings.Clone(text[:whole]))
		rest = text[whole:]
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
	r := readChunkRow(key, value, tail)
	if len(key) == truncatedChunkKeyBytes {
		if l.next != 0 || first > l.s.compacted || value[0]&eventFirst != 0 {
			return corruptError("a part of revision %d, compacted to %d", first, l.s.compacted)
		}
		l.s.truncatedMillis = new(r.millis)
	}
	if _, err := l.scanEvents(r); err != nil {
		return err
	}
	size := len(value) + tail.bytes
	if tail.bytes == 0 {
		value = l.s.compressor.compress(value)
		if !isCompressed(value) {
			value, tail = splitOverhang(value)
		}
	}
	l.s.insertChunk(key, value, tail)
	l.s.resize(len(key) + size + rowOverhead)
	l.s.history.addClosedChunk(chunkInfo{firstRevision: first, millis: l.millis, bytes: int64(size)}, value)
	return nil
}

// scanEvents validates and indexes the events of a chunk, and returns their number.
func (l *loader) scanEvents(r eventReader) (n int, err error) {
	first := r.revision
	var e Event
	for r.next(&e) {
		l.s.indexEvent(&e)
		n++
	}
	if r.corrupt || r.revision > l.s.revision {
		return 0, corruptError("events after revision %d cannot be read", first)
	}
	l.next, l.millis = r.revision+1, r.millis
	return n, nil
}

func (l *loader) loadRecord(key, value string) error {
	if len(key) > keyPrefixBytes+MaxKey || Space(key[1]) >= numSpaces {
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

// readString reads a string of n bytes, and fails if n exceeds limit.
func (l *loader) readString(n, limit uint64) (string, error) {
	l.buf = l.buf[:0]
	if err := l.readMore(n, limit); err != nil {
		return "", err
	}
	return string(l.buf), nil
}

// readMore appends n bytes to buf, and fails if n exceeds limit. It allocates memory only for bytes that actually arrive.
func (l *loader) readMore(n, limit uint64) error {
	if n > limit {
		return corruptError("a length of %d bytes where at most %d are allowed", n, limit)
	}
	for left := int(n); left > 0; {
		step := min(left, 64<<10)
		l.buf = slices.Grow(l.buf, step)
		at := len(l.buf)
		m, err := io.ReadFull(l.r, l.buf[at:at+step])
		l.buf = l.buf[:at+m]
		l.offset += int64(m)
		if err != nil {
			return l.wrapReadError(err)
		}
		left -= step
	}
	return nil
}

// wrapReadError turns an unexpected end of input into ErrSnapshot, and returns other errors unchanged.
func (l *loader) wrapReadError(err error) error {
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return corruptError("it ends too early")
	}
	return err
}

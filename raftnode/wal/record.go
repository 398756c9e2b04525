package wal

import (
	"errors"
	"fmt"
)

// The first byte of a frame's payload is its kind. Values are never reused. Open rejects an unknown kind instead of skipping the
// frame.
const (
	kindPadding       = 0 // zeros, so that the next frame starts in a new sector
	kindSegmentHeader = 1 // the first frame of a segment
	kindBatch         = 2
	kindSegmentEnd    = 3 // the last frame of a segment that has a successor
)

const (
	formatVersion = 1

	// The sizes of the fixed parts of records. The encode functions show the offset of each field.
	segmentHeaderBytes = 72
	batchHeaderBytes   = 40
	entryHeaderBytes   = 16
	segmentEndBytes    = 16

	// endFrameBytes is the space that each segment reserves for its end frame.
	endFrameBytes = headerBytes + segmentEndBytes

	maxSegmentHeaderFrameBytes = headerBytes + segmentHeaderBytes + MaxStateBytes
)

const (
	flagState = 1 << iota // the batch includes a hard state
	flagMark              // the batch includes a snapshot marker
	flagReset             // the snapshot marker drops all earlier entries
)

// segmentHeader is the first record of a segment. It links the segment to its predecessor, and repeats the log's state.
type segmentHeader struct {
	number      uint64
	size        int64 // the size of the segment file
	identity    uint64
	previousEnd int64  // the end of the frames in the previous segment; 0 in the first segment
	previousCRC uint32 // the header CRC of the previous segment's last frame; 0 in the first segment
	base        Mark
	lastIndex   uint64
	state       []byte // the hard state, or nil if none has been logged
}

func (h *segmentHeader) encode(p []byte) []byte {
	var fixed [segmentHeaderBytes]byte
	fixed[0], fixed[1] = kindSegmentHeader, formatVersion
	if h.state != nil {
		fixed[2] = 1
	}
	le.PutUint32(fixed[4:], uint32(len(h.state)))
	le.PutUint64(fixed[8:], h.number)
	le.PutUint64(fixed[16:], uint64(h.size))
	le.PutUint64(fixed[24:], h.identity)
	le.PutUint64(fixed[32:], uint64(h.previousEnd))
	le.PutUint32(fixed[40:], h.previousCRC)
	le.PutUint64(fixed[48:], h.base.Index)
	le.PutUint64(fixed[56:], h.base.Term)
	le.PutUint64(fixed[64:], h.lastIndex)
	return append(append(p, fixed[:]...), h.state...)
}

func decodeSegmentHeader(p []byte) (segmentHeader, error) {
	if len(p) < segmentHeaderBytes || p[0] != kindSegmentHeader {
		return segmentHeader{}, errors.New("the segment has no header")
	}
	if p[1] != formatVersion {
		return segmentHeader{}, fmt.Errorf("%w: version %d, but this binary reads version %d", errVersion, p[1], formatVersion)
	}
	h := segmentHeader{
		number:      le.Uint64(p[8:]),
		size:        int64(le.Uint64(p[16:])),
		identity:    le.Uint64(p[24:]),
		previousEnd: int64(le.Uint64(p[32:])),
		previousCRC: le.Uint32(p[40:]),
		base:        Mark{Index: le.Uint64(p[48:]), Term: le.Uint64(p[56:])},
		lastIndex:   le.Uint64(p[64:]),
	}
	n := int(le.Uint32(p[4:]))
	if p[2] > 1 || n != len(p)-segmentHeaderBytes || n > MaxStateBytes || h.size < MinSegment ||
		h.previousEnd < 0 || h.lastIndex < h.base.Index {
		return segmentHeader{}, errors.New("the segment header has invalid values")
	}
	if p[2] == 1 {
		h.state = append([]byte{}, p[segmentHeaderBytes:]...)
	}
	return h, nil
}

// encode appends the encoded batch to p. reset is set if the batch's snapshot marker drops all earlier entries.
func (b *Batch) encode(p []byte, reset bool) []byte {
	var fixed [batchHeaderBytes]byte
	fixed[0] = kindBatch
	if b.State != nil {
		fixed[1] |= flagState
	}
	if b.Mark != (Mark{}) {
		fixed[1] |= flagMark
	}
	if reset {
		fixed[1] |= flagReset
	}
	le.PutUint32(fixed[4:], uint32(len(b.Entries)))
	le.PutUint32(fixed[8:], uint32(len(b.State)))
	le.PutUint64(fixed[16:], b.Mark.Index)
	le.PutUint64(fixed[24:], b.Mark.Term)
	if len(b.Entries) > 0 {
		le.PutUint64(fixed[32:], b.Entries[0].Index)
	}
	p = append(append(p, fixed[:]...), b.State...)
	for i := range b.Entries {
		e := &b.Entries[i]
		var fixed [entryHeaderBytes]byte
		le.PutUint64(fixed[0:], e.Term)
		le.PutUint32(fixed[8:], uint32(len(e.Data)))
		fixed[12] = e.Type
		p = append(append(p, fixed[:]...), e.Data...)
	}
	return p
}

// size returns the length of the encoded batch, or more than MaxFrameBytes.
func (b *Batch) size() int {
	n := batchHeaderBytes + len(b.State) + len(b.Entries)*entryHeaderBytes
	for i := range b.Entries {
		n += len(b.Entries[i].Data)
		if n > MaxFrameBytes {
			break
		}
	}
	return n
}

// decodeBatch decodes a batch. The data of its entries refers to p.
func decodeBatch(p []byte) (b Batch, reset bool, err error) {
	bad := errors.New("a batch of log entries has invalid values although its checksum is correct")
	if len(p) < batchHeaderBytes || p[0] != kindBatch || p[1] > flagState|flagMark|flagReset {
		return Batch{}, false, bad
	}
	flags, count, stateLen := p[1], int(le.Uint32(p[4:])), int(le.Uint32(p[8:]))
	b.Mark = Mark{Index: le.Uint64(p[16:]), Term: le.Uint64(p[24:])}
	reset = flags&flagReset != 0
	first := le.Uint64(p[32:])
	rest := p[batchHeaderBytes:]
	if (flags&flagMark != 0) != (b.Mark != Mark{}) || (reset && b.Mark == Mark{}) || stateLen > len(rest) ||
		count > len(rest)/entryHeaderBytes {
		return Batch{}, false, bad
	}
	if flags&flagState != 0 {
		b.State = append([]byte{}, rest[:stateLen]...)
	}
	rest = rest[stateLen:]
	if count > 0 {
		b.Entries = make([]Entry, count)
	}
	for i := range b.Entries {
		if len(rest) < entryHeaderBytes || uint64(len(rest)-entryHeaderBytes) < uint64(le.Uint32(rest[8:])) {
			return Batch{}, false, bad
		}
		e := &b.Entries[i]
		*e = Entry{Index: first + uint64(i), Term: le.Uint64(rest), Type: rest[12]}
		end := entryHeaderBytes + int(le.Uint32(rest[8:]))
		if end > entryHeaderBytes {
			e.Data = rest[entryHeaderBytes:end:end]
		}
		rest = rest[end:]
	}
	if len(rest) > 0 {
		return Batch{}, false, bad
	}
	return b, reset, nil
}

package store

import (
	"encoding/binary"
	"math"
	"strings"
)

// One revision can delete most of the state, and its chunk of the history contains all deleted keys and values. A copy of them
// would double the node's memory. A chunk that is too large to compress is therefore a list of parts, and takes over the strings
// of the records that it replaces. Snapshots, hashes and quotas see the concatenation of the parts.
//
// A chunk never shares a string with a current record. A restored store could not share it, and would need more memory than the
// store that wrote the snapshot.

const (
	// minMovedBytes is the length from which a key or value becomes a part of its own. A shorter string is cheaper to copy.
	minMovedBytes = 64
	// copiedPartBytes limits a part with several copied events. It is the largest size class of Go's allocator.
	copiedPartBytes = 2 * chunkBytes
)

// chunkParts is a run of consecutive parts of a chunk. No part is empty. A part ends at the end of an event, or directly before or
// after the bytes of a key or value.
type chunkParts struct {
	list  []string
	bytes int // total length of the parts
}

// push appends a part, unless it is empty.
func (p *chunkParts) push(part string) {
	if part != "" {
		p.list = append(growSlice(p.list, 1), part)
		p.bytes += len(part)
	}
}

// pop removes and returns the first part, or "" if there is none. Copies of p are not affected.
func (p *chunkParts) pop() string {
	if len(p.list) == 0 {
		return ""
	}
	part := p.list[0]
	p.list, p.bytes = p.list[1:], p.bytes-len(part)
	return part
}

// appendMoved is like appendText for a string that the store no longer needs elsewhere. If the string is long, it pushes b and the
// string as parts, and returns an empty buffer. A nil p always copies.
func (p *chunkParts) appendMoved(b []byte, s string) []byte {
	b = binary.AppendUvarint(b, uint64(len(s)))
	if p == nil || len(s) < minMovedBytes {
		return append(b, s...)
	}
	p.push(string(b))
	p.push(s)
	return b[:0]
}

// wholeEventBytes returns the length of the whole events at the start of text. It does not validate their revisions.
func wholeEventBytes(text string) (n int) {
	var e Event
	for r := readTruncatedChunk(math.MaxInt64, 0, text); r.next(&e); {
		n = len(text) - len(r.d.rest)
	}
	return n
}

// splitOverhang returns the parts in which to store an uncompressed chunk. Most such chunks end just above chunkBytes, where Go's
// allocator would round them up by an eighth. Their last events therefore become a second part, if they are short.
func splitOverhang(text string) (head string, tail chunkParts) {
	const maxTailBytes = chunkBytes / 16
	if len(text) <= chunkBytes || len(text) > chunkBytes+maxTailBytes {
		return text, tail
	}
	n := wholeEventBytes(text[:chunkBytes])
	if len(text)-n > maxTailBytes {
		return text, tail
	}
	tail.push(strings.Clone(text[n:]))
	return strings.Clone(text[:n]), tail
}

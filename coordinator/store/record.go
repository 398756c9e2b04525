package store

import (
	"encoding/binary"
)

// Space is a separate key space for one kind of record. All spaces share one revision counter.
type Space uint8

const (
	Keys      Space = iota // the key-value store that clients write
	Locks                  // written only by lock commands
	Elections              // written only by election commands
	Holders                // the holders of shared locks, which clients see as part of the Locks records; see HolderLists

	numSpaces
)

// String returns the name of the space.
func (s Space) String() string {
	switch s {
	case Keys:
		return "keys"
	case Locks:
		return "locks"
	case Elections:
		return "elections"
	case Holders:
		return "holders"
	}
	return "unknown"
}

// Record is one key with its value at some revision. The zero Record stands
// for a key that does not exist.
type Record struct {
	Key     string
	Value   string
	Create  uint64 // revision at which the key was last created
	Mod     uint64 // revision at which the key was last written
	Version uint64 // number of writes since the key was created, starting at 1
	Session uint64 // the session that owns the key and whose end deletes it; 0 for none
}

// Exists reports whether this is not the zero Record.
func (r Record) Exists() bool { return r.Mod != 0 }

// appendRecord encodes the metadata at the start of a record's row. The caller appends the value.
func appendRecord(b []byte, create, mod, version, session uint64) []byte {
	b = binary.AppendUvarint(b, mod)
	b = binary.AppendUvarint(b, mod-create)
	b = binary.AppendUvarint(b, version)
	return binary.AppendUvarint(b, session)
}

// decodeRecord decodes a record's row: the output of appendRecord, followed by the value. The value shares memory with row.
func decodeRecord(key, row string) (Record, bool) {
	d := decoder{rest: row}
	r := Record{Key: key}
	r.Mod = d.uvarint()
	age := d.uvarint()
	r.Create = r.Mod - age
	r.Version = d.uvarint()
	r.Session = d.uvarint()
	r.Value = d.rest
	return r, !d.failed && r.Mod > 1 && age < r.Mod && r.Create > 1 && r.Version > 0
}

// mustRecord decodes a row that is already in the store, and panics if the row is corrupt.
func mustRecord(key, row string) Record {
	r, ok := decodeRecord(key, row)
	if !ok {
		panic("store: a record's row cannot be decoded: " + key)
	}
	return r
}

// decoder reads bytes and varints from a string without copying. A failure is sticky.
type decoder struct {
	rest   string
	failed bool
}

// byte reads one byte.
func (d *decoder) byte() byte {
	if len(d.rest) == 0 {
		d.failed = true
		return 0
	}
	c := d.rest[0]
	d.rest = d.rest[1:]
	return c
}

// uvarint reads an unsigned varint.
func (d *decoder) uvarint() uint64 {
	var v uint64
	for i := 0; i < len(d.rest) && i < binary.MaxVarintLen64; i++ {
		c := d.rest[i]
		if c < 0x80 {
			if i == binary.MaxVarintLen64-1 && c > 1 {
				break // more than 64 bits
			}
			d.rest = d.rest[i+1:]
			return v | uint64(c)<<(7*i)
		}
		v |= uint64(c&0x7f) << (7 * i)
	}
	d.failed = true
	d.rest = ""
	return 0
}

// Event is one change of one record.
type Event struct {
	Space   Space
	Deleted bool
	// Record is the record after the event. For a deletion only Key and Mod, the deleting revision, are set.
	Record Record
	Prev   Record // the record before the event; the zero Record if the key did not exist
	Millis int64  // wall-clock time of the revision, in Unix milliseconds
}

// Revision returns the revision of the event.
func (e *Event) Revision() uint64 { return e.Record.Mod }

// Flags of an event in a chunk.
const (
	eventDelete = 1 << iota
	eventFirst  // the event is the first of its revision
	eventPrev   // the event includes the previous record

	eventFlags = eventDelete | eventFirst | eventPrev
)

// maxEventOverhead is an upper limit on the encoded size of an event, excluding its key and values.
const maxEventOverhead = 2 + 10*binary.MaxVarintLen64

// appendEvent appends an encoded event to a chunk. It omits what a reader can derive: the create revision and version from the
// previous record, and the revision from the position in the chunk. If parts is not nil, b continues those parts, and
// the strings of the previous record may move there.
func appendEvent(b []byte, parts *chunkParts, first bool, e *Event) []byte {
	var flags byte
	if e.Deleted {
		flags |= eventDelete
	}
	if first {
		flags |= eventFirst
	}
	if e.Prev.Exists() {
		flags |= eventPrev
	}
	b = append(b, flags, byte(e.Space))
	if first {
		b = binary.AppendVarint(b, e.Millis)
	}
	if e.Deleted {
		b = parts.appendMoved(b, e.Record.Key)
	} else {
		b = appendText(b, e.Record.Key)
		b = binary.AppendUvarint(b, e.Record.Session)
		b = appendText(b, e.Record.Value)
	}
	if p := &e.Prev; p.Exists() {
		b = binary.AppendUvarint(b, e.Record.Mod-p.Mod)
		b = binary.AppendUvarint(b, p.Mod-p.Create)
		b = binary.AppendUvarint(b, p.Version)
		b = binary.AppendUvarint(b, p.Session)
		b = parts.appendMoved(b, p.Value)
	}
	return b
}

func appendText(b []byte, s string) []byte {
	b = binary.AppendUvarint(b, uint64(len(s)))
	return append(b, s...)
}

// eventReader reads the events of one chunk in order.
type eventReader struct {
	d        decoder    // the unread bytes of the current part; between events, empty only at the end of the chunk
	tail     chunkParts // the parts after the current part
	revision uint64
	millis   int64
	started  bool // an event has been read
	corrupt  bool
}

// readChunk returns a reader for a chunk whose first revision is first.
func readChunk(first uint64, chunk string) eventReader {
	return eventReader{d: decoder{rest: chunk}, revision: first - 1}
}

// readTruncatedChunk returns a reader for a chunk that starts in the middle of a revision, whose earlier events were dropped.
// millis is the wall-clock time of that revision.
func readTruncatedChunk(revision uint64, millis int64, chunk string) eventReader {
	return eventReader{d: decoder{rest: chunk}, revision: revision, millis: millis, started: true}
}

// readChunkRow returns a reader for the plain text of a history row; see closedChunkKey.
func readChunkRow(key, head string, tail chunkParts) eventReader {
	first := binary.BigEndian.Uint64([]byte(key[1:]))
	r := readChunk(first, head)
	if len(key) == truncatedChunkKeyBytes {
		r = readTruncatedChunk(first, int64(binary.BigEndian.Uint64([]byte(key[chunkKeyBytes:]))), head)
	}
	r.tail = tail
	return r
}

// next decodes the next event into e. It returns false at the end of the chunk or if the chunk is corrupt. The event's strings
// share memory with the chunk.
func (r *eventReader) next(e *Event) bool {
	if len(r.d.rest) == 0 || r.corrupt {
		return false
	}
	flags := r.d.byte()
	space := Space(r.d.byte())
	if flags&eventFirst != 0 {
		r.revision++
		zigzag := r.d.uvarint()
		r.millis = int64(zigzag>>1) ^ -int64(zigzag&1)
	}
	*e = Event{Space: space, Deleted: flags&eventDelete != 0, Millis: r.millis}
	e.Record.Key = r.text()
	e.Record.Mod = r.revision
	if !e.Deleted {
		e.Record.Create = r.revision
		e.Record.Version = 1
		e.Record.Session = r.d.uvarint()
		e.Record.Value = r.text()
	}
	valid := true
	if flags&eventPrev != 0 {
		p := &e.Prev
		p.Key = e.Record.Key
		since := r.d.uvarint()
		p.Mod = r.revision - since
		age := r.d.uvarint()
		p.Create = p.Mod - age
		p.Version = r.d.uvarint()
		p.Session = r.d.uvarint()
		p.Value = r.text()
		valid = since < r.revision && p.Mod > 1 && age < p.Mod && p.Create > 1 && p.Version > 0 && p.Version < 1<<63
		if !e.Deleted {
			e.Record.Create = p.Create
			e.Record.Version = p.Version + 1
		}
	}
	valid = valid && !r.d.failed && flags <= eventFlags && space < numSpaces &&
		len(e.Record.Key) >= 1 && len(e.Record.Key) <= MaxKey &&
		(flags&eventFirst != 0 || r.started) && (!e.Deleted || flags&eventPrev != 0)
	r.started, r.corrupt = true, !valid
	if r.d.rest == "" {
		r.d.rest = r.tail.pop()
	}
	return valid
}

// text reads a length-prefixed string without copying it.
func (r *eventReader) text() (s string) {
	d := &r.d
	n := d.uvarint()
	if n <= uint64(len(d.rest)) {
		s, d.rest = d.rest[:n], d.rest[n:]
		return s
	}
	s = r.tail.pop() // the string must be a part of its own
	d.failed = d.failed || d.rest != "" || uint64(len(s)) != n
	d.rest = r.tail.pop()
	return s
}

package store

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/conch-lock/conch/internal/ordered"
)

// What a snapshot holds, numbers as uvarints:
//
//	magic
//	revision, compacted, full (1) and whole (2)
//	first revision, length and bytes of the open chunk
//	every row in order: length of the key, length of the value, key, value
//	0, number of rows
const snapshotMagic = "conch store 1\n"

// snapshotPiece is about how many bytes Next returns; rows of any size are cut
// to it.
const snapshotPiece = 64 << 10

// Snapshot is a walk over all the state as it was when the walk began. Its
// bytes depend on that state alone. Several may be under way at once; each
// holds the former values of the rows that change ahead of it, so it should be
// walked to the end or closed soon.
type Snapshot struct {
	s      *Store
	ready  []byte                     // made and not yet returned: the header
	rest   string                     // what remains of the value of the last row
	cursor string                     // key of the last row; "" before the first
	rows   uint64                     // how many have been made
	ended  bool                       // all rows and the end have been made
	images ordered.Map[string, image] // by key
	held   int64                      // bytes of images
}

// image is a row as it was when the walk began, if it has changed since, and before
// the cursor had passed it. It is kept until the walk ends: taking one out of the
// tree costs more than writing it.
type image struct {
	value string
	had   bool // there was such a row
}

// Marks of a store in its snapshots. Released programs know markFull alone.
const (
	markFull  = 1
	markWhole = 2
)

// Snapshot begins a walk. No batch is open.
func (s *Store) Snapshot() *Snapshot {
	if s.open {
		panic("store: snapshot within a batch")
	}
	w := &Snapshot{s: s, images: ordered.NewMap[string, image]()}
	marks := uint64(0)
	if s.full {
		marks |= markFull
	}
	if s.whole {
		marks |= markWhole
	}
	b := append([]byte(nil), snapshotMagic...)
	b = binary.AppendUvarint(b, s.revision)
	b = binary.AppendUvarint(b, s.compacted)
	b = binary.AppendUvarint(b, marks)
	b = binary.AppendUvarint(b, s.history.first)
	b = binary.AppendUvarint(b, uint64(len(s.history.open)))
	w.ready = append(b, s.history.open...)
	s.snapshots = append(s.snapshots, w)
	return w
}

// Close ends the walk, whether or not it came to its end. It may be repeated.
func (w *Snapshot) Close() {
	if w.s == nil {
		return
	}
	w.s.snapshots = slices.DeleteFunc(w.s.snapshots, func(o *Snapshot) bool { return o == w })
	w.s.end()
	w.s, w.images, w.ended, w.ready, w.rest = nil, nil, true, nil, ""
}

// Held is the estimated memory of the rows that the walk keeps as they were. It grows with each
// change ahead of the walk, until Close.
func (w *Snapshot) Held() int64 { return w.held }

// Next returns the next piece of the snapshot, in buf if it has room for one
// (64 KiB and some), and whether it is the last.
func (w *Snapshot) Next(buf []byte) (piece []byte, done bool) {
	b := append(buf[:0], w.ready...)
	w.ready = nil
	for {
		n := min(len(w.rest), max(0, snapshotPiece-len(b)))
		b, w.rest = append(b, w.rest[:n]...), w.rest[n:]
		switch {
		case len(w.rest) > 0 || len(b) >= snapshotPiece:
			return b, false
		case w.ended:
			return b, true
		}
		b = w.walk(b)
	}
}

// walk appends rows until the piece is full, a value does not fit or no row is
// left.
func (w *Snapshot) walk(b []byte) []byte {
	emit := func(key, value string) bool {
		b = binary.AppendUvarint(b, uint64(len(key)))
		b = binary.AppendUvarint(b, uint64(len(value)))
		b = append(b, key...)
		w.cursor = key
		w.rows++
		n := min(len(value), max(0, snapshotPiece-len(b)))
		b, w.rest = append(b, value[:n]...), value[n:]
		return len(w.rest) == 0 && len(b) < snapshotPiece
	}
	from := w.cursor
	if from != "" {
		from += "\x00" // the smallest key after it
	}
	images, more := w.images.Seek(from)
	going := true
	// former emits the images up to and including key, or all; an image of key
	// itself takes the place of the row.
	former := func(key string, all bool) (replaced bool) {
		for going && more {
			imageKey, i := images.Key(), images.Value()
			if !all && imageKey > key {
				break
			}
			more = images.Next()
			replaced = imageKey == key
			w.cursor = imageKey
			if i.had {
				going = emit(imageKey, i.value)
			}
		}
		return replaced
	}
	w.s.ascend(from, func(key, value string) bool {
		if !former(key, false) && going {
			going = emit(key, w.s.newest(key, value))
		}
		return going
	})
	if going {
		former("", true)
	}
	if going {
		b = append(b, 0)
		b = binary.AppendUvarint(b, w.rows)
		w.ended = true
	}
	return b
}

// newest returns the present form of a row that was set to value.
func (r *rows) newest(key, value string) string {
	if r.Newest == nil || key[0] != tableRows {
		return value
	}
	return r.Newest(Table(key[1]), key[2:], value)
}

// keepImage keeps the old row for the walks that have not reached it.
func (r *rows) keepImage(key, was string, had bool) {
	for _, w := range r.snapshots {
		if w.lacks(key) {
			w.images.Set(key, image{was, had})
			w.held += int64(len(key) + len(was) + rowOverhead)
		}
	}
}

// lacks reports whether the walk has neither reached a row nor kept its old form.
func (w *Snapshot) lacks(key string) bool {
	if w.ended || key <= w.cursor {
		return false
	}
	_, has := w.images.Get(key)
	return !has
}

// Hash returns the SHA-256 of the snapshot of the present state. It walks the whole state at
// once; hash a Snapshot in pieces where that takes too long. No batch may be open.
func (s *Store) Hash() [sha256.Size]byte {
	w := s.Snapshot()
	defer w.Close()
	h := sha256.New()
	buf := make([]byte, 0, 2*snapshotPiece)
	for {
		piece, done := w.Next(buf)
		h.Write(piece)
		if done {
			return [sha256.Size]byte(h.Sum(nil))
		}
	}
}

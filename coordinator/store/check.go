package store

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conch-lock/conch/internal/ordered"
)

// Check verifies the counters, the history and the indexes against the rows. It is meant for tests and simulation, because it
// scans the whole state several times. An error indicates a bug in this package. No batch may be open.
func (s *Store) Check() error {
	if err := s.table.check(); err != nil {
		return err
	}
	c := checker{s: s, owned: sessionKeyIndex{}, newest: map[recordName]Record{}}
	c.checkRows()
	c.checkChunks()
	c.checkEvents()
	if err := errors.Join(s.pathQuotas.check(), s.prefixCounts.check(&s.rows)); err != nil {
		c.fail("%v", err)
	}
	return errors.Join(c.errs...)
}

// recordName identifies a record by its space and key.
type recordName struct {
	space Space
	key   string
}

// checker holds the recomputed totals and the errors of [Store.Check].
type checker struct {
	s           *Store
	errs        []error
	bytes       int64
	records     [numSpaces]uint64
	spaceBytes  [numSpaces]int64
	owned       sessionKeyIndex
	chunkStarts []uint64              // the first revision of each stored history chunk
	newest      map[recordName]Record // each record as its last retained event left it; zero if deleted
}

func (c *checker) fail(format string, a ...any) {
	if len(c.errs) < 10 {
		c.errs = append(c.errs, fmt.Errorf(format, a...))
	}
}

// checkRows validates each row, and compares the recomputed totals with the store's counters.
func (c *checker) checkRows() {
	s := c.s
	s.ascend("", func(key, value string) bool {
		if key[0] == tableHistory {
			value = s.compressor.text(value)
			c.bytes += int64(s.chunkTails[key].bytes)
		}
		value = s.currentValue(key, value)
		c.bytes += int64(len(key) + len(value) + rowOverhead)
		switch key[0] {
		case tableHistory:
			d := decoder{rest: key[1:]}
			var first uint64
			for range 8 {
				first = first<<8 | uint64(d.byte())
			}
			c.chunkStarts = append(c.chunkStarts, first)
		case tableRecords:
			r, ok := decodeRecord(key[2:], value)
			space := Space(key[1])
			if !ok || space >= numSpaces || r.Mod > s.revision || r.Create > r.Mod {
				c.fail("record %q of space %d: create %d, mod %d, version %d at revision %d",
					r.Key, space, r.Create, r.Mod, r.Version, s.revision)
				return true
			}
			c.records[space]++
			c.spaceBytes[space] += int64(len(key) + len(value) + rowOverhead)
			if space == Keys {
				c.owned.move(r.Key, 0, r.Session)
			}
		case tableRows:
		default:
			c.fail("row of table %q", key[0])
		}
		return true
	})
	c.bytes += int64(len(s.history.openChunk))
	if c.bytes != s.Bytes() {
		c.fail("%d bytes, counted as %d", c.bytes, s.Bytes())
	}
	if c.records != s.records {
		c.fail("%d records by space, counted as %d", c.records, s.records)
	}
	if c.spaceBytes != s.spaceBytes {
		c.fail("%d bytes of records by space, counted as %d", c.spaceBytes, s.spaceBytes)
	}
	if !maps.EqualFunc(c.owned, s.sessionKeyIndex, sameKeys) {
		c.fail("the sessions that own keys disagree with the records")
	}
}

// checkChunks verifies the metadata of the history chunks, and that their revisions are contiguous.
func (c *checker) checkChunks() {
	s, h := c.s, &c.s.history
	marks := make([]uint64, 0, len(h.closedChunks))
	for _, m := range h.closedChunks {
		marks = append(marks, m.firstRevision)
	}
	if !slices.Equal(marks, c.chunkStarts) {
		c.fail("chunks of history %d, known are %d", c.chunkStarts, marks)
		return
	}
	oldest := h.oldestCompleteRevision()
	if s.compacted > s.revision || oldest > max(2, s.compacted+1) {
		c.fail("history from revision %d, compacted to %d of %d", oldest, s.compacted, s.revision)
	}
	bytes := int64(0)
	var e Event
	next := oldest
	for i := 0; i <= len(h.closedChunks); i++ {
		r := s.chunkReader(i)
		if r.revision+1 != next {
			c.fail("chunk from revision %d where %d is due", r.revision+1, next)
		}
		if i < len(h.closedChunks) {
			bytes += h.closedChunks[i].bytes
			if size := len(r.d.rest) + r.tail.bytes; int64(size) != h.closedChunks[i].bytes {
				c.fail("chunk %d has %d bytes, known are %d", i, size, h.closedChunks[i].bytes)
			}
		}
		events := 0
		for r.next(&e) {
			events++
		}
		next = r.revision + 1
		switch {
		case r.corrupt:
			c.fail("chunk %d of history is damaged", i)
		case i < len(h.closedChunks) && r.millis != h.closedChunks[i].millis:
			c.fail("chunk %d ends at %d ms, known is %d ms", i, r.millis, h.closedChunks[i].millis)
		case i < len(h.closedChunks) && events == 0:
			c.fail("chunk %d has no events", i)
		case i == len(h.closedChunks) && (events != h.openEvents || h.openChunkFull()):
			c.fail("open chunk with %d events, known are %d, %d bytes", events, h.openEvents, len(h.openChunk))
		}
	}
	if bytes != h.closedBytes {
		c.fail("%d bytes of history, known are %d", bytes, h.closedBytes)
	}
	if next != s.revision+1 {
		c.fail("history ends before revision %d of %d", next, s.revision)
	}
}

// checkEvents verifies that each event's previous record matches the result of the preceding event for that key, and that the
// last event matches the current record.
func (c *checker) checkEvents() {
	s := c.s
	s.replay(0, func(e *Event) bool {
		name := recordName{e.Space, e.Record.Key}
		was, known := c.newest[name]
		if known && was != e.Prev && !(e.Prev == Record{} && c.mayBeDisposed(name.space, was)) {
			c.fail("event of %q at revision %d: the record before was %+v, recorded as %+v", name.key, e.Revision(), was, e.Prev)
		}
		now := e.Record
		if e.Deleted {
			now = Record{}
		}
		c.newest[name] = now
		return true
	})
	for name, last := range c.newest {
		now, _ := s.Get(name.space, name.key)
		if now != last && !(now == Record{} && c.mayBeDisposed(name.space, last)) {
			c.fail("record %q is %+v, its last event left %+v", name.key, now, last)
		}
	}
	slices.SortFunc(c.errs, func(a, b error) int { return strings.Compare(a.Error(), b.Error()) })
}

// mayBeDisposed reports whether compaction may have removed a record without an event; see Options.Disposable.
func (c *checker) mayBeDisposed(space Space, r Record) bool {
	return space != Keys && r.Exists() && r.Mod <= c.s.compacted &&
		c.s.options.Disposable != nil && c.s.options.Disposable(space, r)
}

func sameKeys(a, b ordered.Map[string, struct{}]) bool {
	for key := range ordered.All(a) {
		if _, found := b.Get(key); !found {
			return false
		}
	}
	return a.Len() == b.Len()
}

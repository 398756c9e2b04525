package store

import "fmt"

// Jump drops all history and sets the store's revision to rev, which must not be below the current revision. Reads and watches
// at earlier revisions then fail as compacted. All records remain, except disposable records. It is used when a cell is restored
// from a backup.
func (t *Tx) Jump(rev uint64) {
	s, h := t.s, &t.s.history
	if t.inRevision || rev < s.revision || rev+1 == 0 {
		panic(fmt.Sprintf("store: jump from revision %d to %d", s.revision, rev))
	}
	for i := 0; s.Dropped != nil && i <= len(h.closedChunks); i++ {
		for r, e := s.chunkReader(i), (Event{}); r.next(&e); {
			s.Dropped(&e)
		}
	}
	for i := range h.closedChunks {
		s.dropChunk(h.closedChunkKey(i))
	}
	s.resize(-len(h.openChunk))
	h.closedChunks, h.truncatedMillis, h.closedBytes = nil, nil, 0
	h.resetOpenChunk(rev + 1)
	s.revision, s.compacted = rev, rev
	t.discardSummary()
	for _, space := range []Space{Locks, Elections} {
		t.disposeAll(space)
	}
}

// disposeAll removes all disposable records of a space, after its history has been dropped.
func (t *Tx) disposeAll(space Space) {
	s := t.s
	if s.options.Disposable == nil {
		return
	}
	var keys []string
	s.Visit(Query{Space: space, End: Everything}, func(r Record) bool {
		if s.options.Disposable(space, r) {
			keys = append(keys, r.Key)
		}
		return true
	})
	for _, key := range keys {
		s.remove(s.recordRow(space, key))
	}
}

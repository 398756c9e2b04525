package store

import "sort"

// This file tells a node what compacting the history would free. The figures depend on compression, so they are private to the node, and
// must not affect the state.

// HistoryMemory returns the bytes in which the closed chunks of the history and their key indexes are stored. retained excludes the chunks
// that are compacted, and wait to be dropped.
func (h *history) HistoryMemory() (total, retained int64) {
	return h.storedBytesFrom(0), h.storedBytesFrom(h.chunkIndex(h.firstRetainedRevision()))
}

// HistoryMemorySince returns the part of [Store.HistoryMemory] that was written after a wall-clock time.
func (h *history) HistoryMemorySince(millis int64) int64 {
	return h.storedBytesFrom(sort.Search(len(h.closedChunks), func(i int) bool {
		return h.closedChunks[i].millis+h.rows.options.clockCorrection(h.revisionAfterChunk(i)-1) > millis
	}))
}

// PinnedBytes returns the estimated memory of the old rows that open snapshots keep. Dropped history stays among these rows until the
// snapshots are closed.
func (r *rows) PinnedBytes() (bytes int64) {
	for _, w := range r.snapshots {
		bytes += w.preimageBytes
	}
	return bytes
}

// storedBytesFrom returns the stored size of the closed chunks from the i-th on. A truncated chunk counts with its original size.
func (h *history) storedBytesFrom(i int) int64 {
	if i >= len(h.closedChunks) {
		return 0
	}
	return h.storedEnd - h.closedChunks[i].storedOffset
}

// RevisionKeeping returns the newest revision to which the history can be compacted so that [Store.HistoryMemory] retains at least
// keepBytes, or 0 if there is no such revision above Compacted. A chunk that alone exceeds keepBytes is kept only if it is newer than
// the wall-clock time oldMillis.
func (h *history) RevisionKeeping(keepBytes, oldMillis int64) uint64 {
	oldest := sort.Search(len(h.closedChunks), func(i int) bool { return h.storedBytesFrom(i) < keepBytes }) - 1
	if oldest < 0 {
		return 0
	}
	// Compacting to the newest revision can also drop that revision's own events; see CompactAll.
	revision := min(h.closedChunks[oldest].firstRevision, h.revision-1)
	if size := h.storedBytesFrom(oldest) - h.storedBytesFrom(oldest+1); size > keepBytes && h.closedChunks[oldest].millis <= oldMillis {
		revision = min(h.revisionAfterChunk(oldest), h.revision)
	}
	if revision <= h.compacted {
		return 0
	}
	return revision
}

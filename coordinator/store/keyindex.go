package store

import "slices"

// This file has the index with which a reader of one key skips the chunks of the history that changed only other names. Following the
// key's previous revisions would not do, because a deletion ends that chain. The index is private to the node, and must not affect the
// state: a transaction, whose limits count the events that it examines, does not use it.

// maxSkippedChunks limits the work of one call of SkipToKey to about a millisecond.
const maxSkippedChunks = 10_000

// keyHashBytes is the memory that a chunk's index takes for each key.
const keyHashBytes = 4

func (h *history) hashKey(key string) uint32 {
	return h.rows.table.index.hashName(tableRecords, byte(Keys), key)
}

// indexEvent adds an event to the index of the chunk that is being filled or restored.
func (h *history) indexEvent(e *Event) {
	if e.Space == Keys {
		h.openKeyHashes = append(h.openKeyHashes, h.hashKey(e.Record.Key))
	}
}

// closeKeyIndex returns the sorted hashes of the keys that indexEvent has received, and starts the index of the next chunk.
func (h *history) closeKeyIndex() []uint32 {
	slices.Sort(h.openKeyHashes)
	hashes := append([]uint32(nil), slices.Compact(h.openKeyHashes)...)
	h.openKeyHashes = h.openKeyHashes[:0]
	if cap(h.openKeyHashes) > maxIdleEvents {
		h.openKeyHashes = nil
	}
	return hashes
}

// SkipToKey returns a revision from which a reader of one key in the Keys space can continue instead of the retained revision from,
// because the key did not change in between. It reads no event. The result is at least from, and is at most the next revision unless
// from is greater.
func (h *history) SkipToKey(key string, from uint64) uint64 {
	hash, first := h.hashKey(key), h.chunkIndex(from)
	for i := first; i < len(h.closedChunks); i++ {
		_, found := slices.BinarySearch(h.closedChunks[i].keyHashes, hash)
		if found || i-first == maxSkippedChunks {
			return max(from, h.closedChunks[i].firstRevision)
		}
	}
	return max(from, h.openFirstRevision)
}

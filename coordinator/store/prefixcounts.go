package store

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conch-lock/conch/internal/ordered"
)

const (
	// minCachedCount is the smallest key count that is cached, because fewer keys are counted quickly.
	minCachedCount = 64
	// maxCachedPrefixes limits the cache. At the limit the cache is cleared, and the prefixes in use are cached again.
	maxCachedPrefixes = 4096
)

// prefixCountCache caches the number of keys under prefixes that end in a slash, and keeps a count up to date once a read has
// computed it. The cache differs between nodes, so only reads that bypass the Raft log may use it; see
// [IncrementalRead.enableCountCache].
type prefixCountCache struct {
	counts       map[string]uint64
	maxPrefixLen int
}

// adjust updates the cached counts of a key's prefixes when the key is created (more is 1) or deleted (-1).
func (t *prefixCountCache) adjust(key string, more int) {
	for i := range min(len(key), t.maxPrefixLen) {
		if key[i] != '/' {
			continue
		}
		if n, ok := t.counts[key[:i+1]]; ok {
			// Clone, because the map stores the string, and a substring would keep the row in memory.
			t.counts[strings.Clone(key[:i+1])] = n + uint64(more)
		}
	}
}

// store caches the key count of a prefix, unless the count is below minCachedCount.
func (t *prefixCountCache) store(prefix string, n uint64) {
	if n < minCachedCount {
		return
	}
	if t.counts == nil || len(t.counts) >= maxCachedPrefixes {
		*t = prefixCountCache{counts: map[string]uint64{}}
	}
	t.counts[strings.Clone(prefix)], t.maxPrefixLen = n, max(t.maxPrefixLen, len(prefix))
}

// check verifies the cached counts by recounting.
func (t *prefixCountCache) check(r *rows) error {
	for _, prefix := range slices.Sorted(maps.Keys(t.counts)) {
		n := uint64(0)
		r.Visit(Query{Key: prefix, End: PrefixEnd(prefix)}, func(Record) bool {
			n++
			return true
		})
		if n != t.counts[prefix] {
			return fmt.Errorf("%q has %d keys, and its tally says %d", prefix, n, t.counts[prefix])
		}
	}
	return nil
}

// enableCountCache lets the read use the prefix count cache, if the query only counts the keys under a prefix that ends in a
// slash.
func (r *IncrementalRead) enableCountCache() {
	if q := &r.q; q.CountOnly && !q.NoCount && q.Space == Keys && strings.HasSuffix(q.Key, "/") && q.End == PrefixEnd(q.Key) {
		r.countPrefix = q.Key
	}
}

// loadCachedCount finishes the read with the cached count, if there is one. The read's view must have loaded all changes since
// its revision.
func (r *IncrementalRead) loadCachedCount() {
	if n, ok := r.s.prefixCounts.counts[r.countPrefix]; ok && !r.ended {
		r.collector.count, r.ended, r.countPrefix = n-r.keysAddedSince(), true, ""
	}
}

// storeCachedCount caches the count that the read has computed, adjusted to the current revision.
func (r *IncrementalRead) storeCachedCount() {
	if r.countPrefix != "" && r.collector.count >= minCachedCount {
		r.s.prefixCounts.store(r.countPrefix, r.collector.count+r.keysAddedSince())
	}
}

// keysAddedSince returns the net number of keys added under the prefix since the read's revision, modulo 2^64.
func (r *IncrementalRead) keysAddedSince() (n uint64) {
	ordered.Ascend(r.view.oldRecords, r.countPrefix, func(key string, was Record) bool {
		if !strings.HasPrefix(key, r.countPrefix) {
			return false
		}
		r.changes++
		if r.s.recordRow(Keys, key).exists() {
			n++
		}
		if was.Exists() {
			n--
		}
		return true
	})
	return n
}

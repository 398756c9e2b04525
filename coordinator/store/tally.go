package store

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conch-lock/conch/internal/ordered"
)

const (
	// minTally is how many keys a prefix has before its count is kept: fewer are counted quickly.
	minTally = 64
	// maxTallies is how many counts are kept. Then all are forgotten, and those in use come back.
	maxTallies = 4096
)

// tallies are the numbers of keys under prefixes that end with a slash, kept up to date once a read has counted
// them. Each node has its own, so only reads beside the log may use them: see [Reading.tally].
type tallies struct {
	counts  map[string]uint64
	longest int
}

// note counts a key that came (1) or went (-1).
func (t *tallies) note(key string, more int) {
	for i := range min(len(key), t.longest) {
		if key[i] != '/' {
			continue
		}
		if n, ok := t.counts[key[:i+1]]; ok {
			t.counts[strings.Clone(key[:i+1])] = n + uint64(more) // the map takes the key, which must not keep a row alive
		}
	}
}

// keep begins to keep the count of a prefix, if that is worth it.
func (t *tallies) keep(prefix string, n uint64) {
	if n < minTally {
		return
	}
	if t.counts == nil || len(t.counts) >= maxTallies {
		*t = tallies{counts: map[string]uint64{}}
	}
	t.counts[strings.Clone(prefix)], t.longest = n, max(t.longest, len(prefix))
}

// check compares the counts with a recount.
func (t *tallies) check(r *rows) error {
	for _, prefix := range slices.Sorted(maps.Keys(t.counts)) {
		n := uint64(0)
		r.Visit(Query{Key: prefix, End: PrefixEnd(prefix)}, func(Record) bool { n++; return true })
		if n != t.counts[prefix] {
			return fmt.Errorf("%q has %d keys, and its tally says %d", prefix, n, t.counts[prefix])
		}
	}
	return nil
}

// tally lets a reading that only counts the keys under a prefix use the tallies.
func (r *Reading) tally() {
	if q := &r.q; q.CountOnly && !q.NoCount && q.Space == Keys && strings.HasSuffix(q.Key, "/") && q.End == PrefixEnd(q.Key) {
		r.prefix = q.Key
	}
}

// recall takes the count from the tallies, if they have it. All changes since the revision have been learned.
func (r *Reading) recall() {
	if n, ok := r.s.tallies.counts[r.prefix]; ok && !r.ended {
		r.pick.count, r.ended, r.prefix = n-r.grown(), true, ""
	}
}

// remember gives the tallies what has been counted.
func (r *Reading) remember() {
	if r.prefix != "" && r.pick.count >= minTally {
		r.s.tallies.keep(r.prefix, r.pick.count+r.grown())
	}
}

// grown is how many more keys the prefix has than at the revision, modulo 2^64.
func (r *Reading) grown() (n uint64) {
	ordered.Ascend(r.past.were, r.prefix, func(key string, was Record) bool {
		if !strings.HasPrefix(key, r.prefix) {
			return false
		}
		r.changes++
		if r.s.found[Keys][key] != nil {
			n++
		}
		if was.Exists() {
			n--
		}
		return true
	})
	return n
}

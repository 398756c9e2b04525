package machine

import (
	"slices"
	"strings"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/rights"
)

// keyCounts has the store count the keys under each path that has a quota for them. It would take
// long to count millions at once, so each entry counts some, and the quota applies to what is counted.
// A row stores the key at which counting continues.
type keyCounts struct {
	*shared
	authority *authority
	counting  []string // paths with a row, sorted
}

// keyLimit is what a quota says of keys.
func keyLimit(q *rights.Quota) store.Usage {
	if q == nil {
		return store.Usage{}
	}
	return store.Usage{Keys: int64(q.Limits[rights.StoredKeys]), Bytes: int64(q.Limits[rights.KeyBytes])}
}

// limit applies the present quota of a path.
func (k *keyCounts) limit(path string) {
	was, limit := k.store.Limited(path), keyLimit(k.authority.rights.Quota(path))
	k.store.Limit(path, limit)
	at, counting := slices.BinarySearch(k.counting, path)
	switch none := (store.Usage{}); {
	case limit == none && counting:
		k.counted(at)
	case limit != none && !was:
		k.counting = slices.Insert(k.counting, at, strings.Clone(path))
		k.countMore(at)
	}
}

// countMore counts some more keys of a path in counting.
func (k *keyCounts) countMore(at int) {
	path := k.counting[at]
	next, whole := k.store.Count(path, k.limits.Counted)
	if whole {
		k.counted(at)
		return
	}
	k.tx.Set(tableCounting, []byte(path), []byte(next))
}

// counted removes a path from counting.
func (k *keyCounts) counted(at int) {
	k.tx.Unset(tableCounting, []byte(k.counting[at]))
	k.counting = slices.Delete(k.counting, at, at+1)
}

// rebuild counts the keys again, as far as that had come.
func (k *keyCounts) rebuild() error {
	k.authority.rights.Each(rights.KeyQuota, "", func(_ string, x rights.Item) bool {
		q := x.(*rights.Quota)
		if limit := keyLimit(q); limit != (store.Usage{}) {
			next, counting := k.store.Row(tableCounting, []byte(q.Of))
			k.store.Limit(q.Of, limit)
			k.store.CountTo(q.Of, next, !counting)
			if counting {
				k.counting = append(k.counting, q.Of)
			}
		}
		return true
	})
	return nil
}

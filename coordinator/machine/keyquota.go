package machine

import (
	"slices"
	"strings"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
)

// keyQuotaCounter makes the store count the keys under each path that has a key quota. Counting millions of keys at once would
// take too long, so each entry counts a batch, and the quota applies to the keys counted so far. A row stores the key at which
// counting continues.
type keyQuotaCounter struct {
	*commandState
	authority    *authState
	pendingPaths []string // sorted paths that are still being counted; each has a row
}

// keyLimitsOf returns a quota's limits on the number and total size of keys.
func keyLimitsOf(q *rbac.Quota) store.Usage {
	if q == nil {
		return store.Usage{}
	}
	return store.Usage{Keys: int64(q.Limits[rbac.StoredKeys]), Bytes: int64(q.Limits[rbac.KeyBytes])}
}

// applyQuota passes the current key quota of a path to the store, and starts or stops counting its keys.
func (k *keyQuotaCounter) applyQuota(path string) {
	was, limit := k.store.Limited(path), keyLimitsOf(k.authority.permissionTable.Quota(path))
	k.store.Limit(path, limit)
	at, counting := slices.BinarySearch(k.pendingPaths, path)
	switch none := (store.Usage{}); {
	case limit == none && counting:
		k.finishCounting(at)
	case limit != none && !was:
		k.pendingPaths = slices.Insert(k.pendingPaths, at, strings.Clone(path))
		k.countNextBatch(at)
	}
}

// countNextBatch counts more keys of the path at the given index of k.pendingPaths.
func (k *keyQuotaCounter) countNextBatch(at int) {
	path := k.pendingPaths[at]
	next, whole := k.store.Count(path, k.limits.Counted)
	if whole {
		k.finishCounting(at)
		return
	}
	k.tx.Set(tableKeyCountCursor, []byte(path), []byte(next))
}

// finishCounting removes the path at the given index from k.pendingPaths.
func (k *keyQuotaCounter) finishCounting(at int) {
	k.tx.Unset(tableKeyCountCursor, []byte(k.pendingPaths[at]))
	k.pendingPaths = slices.Delete(k.pendingPaths, at, at+1)
}

// rebuild recounts the keys under each path, up to the point that counting had reached.
func (k *keyQuotaCounter) rebuild() error {
	k.authority.permissionTable.Each(rbac.KeyQuota, "", func(_ string, x rbac.Item) bool {
		q := x.(*rbac.Quota)
		if limit := keyLimitsOf(q); limit != (store.Usage{}) {
			next, counting := k.store.Row(tableKeyCountCursor, []byte(q.Of))
			k.store.Limit(q.Of, limit)
			k.store.CountTo(q.Of, next, !counting)
			if counting {
				k.pendingPaths = append(k.pendingPaths, q.Of)
			}
		}
		return true
	})
	return nil
}

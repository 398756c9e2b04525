package store

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Usage is a number of keys, and the total size of these keys and their values.
type Usage struct{ Keys, Bytes int64 }

// Root is the path that contains all keys.
const Root = "/"

// pathQuotas tracks the usage of each key prefix (path) that has a quota. A path ends with a slash. Snapshots do not contain the
// usage, so after a restore the state machine recounts it with CountTo.
type pathQuotas struct {
	rows         *rows
	list         []*pathQuota // sorted by name
	maxPathLen   int
	pendingPaths []*pathQuota // the paths that the transaction being checked would grow
}

type pathQuota struct {
	name          string
	limit         Usage // a zero field means no limit
	used          Usage
	pendingGrowth Usage  // what the transaction being checked would add
	nextUncounted string // the first key that is not counted yet
	fullyCounted  bool   // all existing keys have been counted
}

// keysFrom returns the query for the keys under the path, starting at the key from.
func (x *pathQuota) keysFrom(from string) Query {
	if x.name == Root {
		return Query{Key: from, End: Everything}
	}
	return Query{Key: max(x.name, from), End: PrefixEnd(x.name)}
}

// count continues counting the path's existing keys, until stopAt returns true for a key.
func (x *pathQuota) count(r *rows, stopAt func(key string) bool) {
	from := x.nextUncounted
	x.nextUncounted, x.fullyCounted = "", true
	r.Visit(x.keysFrom(from), func(r Record) bool {
		if stopAt(r.Key) {
			x.nextUncounted, x.fullyCounted = strings.Clone(r.Key), false
			return false
		}
		x.used.Keys++
		x.used.Bytes += int64(len(r.Key) + len(r.Value))
		return true
	})
}

func (p *pathQuotas) find(name string) (at int, ok bool) {
	return slices.BinarySearchFunc(p.list, name, func(x *pathQuota, name string) int { return cmp.Compare(x.name, name) })
}

// forEachAncestor calls f for each path with a quota that contains the key, from the widest to the narrowest.
func (p *pathQuotas) forEachAncestor(key string, f func(*pathQuota)) {
	if len(p.list) == 0 {
		return
	}
	try := func(name string) {
		if at, ok := p.find(name); ok {
			f(p.list[at])
		}
	}
	try(Root)
	for i := 1; i < min(len(key), p.maxPathLen); i++ {
		if key[i] == '/' {
			try(key[:i+1])
		}
	}
}

// add applies a change in a key's count and size to the usage of all paths that contain the key.
func (p *pathQuotas) add(key string, keys, bytes int) {
	p.forEachAncestor(key, func(x *pathQuota) {
		if x.fullyCounted || key < x.nextUncounted {
			x.used.Keys += int64(keys)
			x.used.Bytes += int64(bytes)
		}
	})
}

// Limit sets the quota of a path, so that transactions that would exceed it are rejected. A zero field means no limit, and a
// zero Usage removes the quota. Call Count to include the keys that already exist.
func (p *pathQuotas) Limit(name string, limit Usage) {
	at, known := p.find(name)
	switch {
	case limit == Usage{}:
		if known {
			p.list = slices.Delete(p.list, at, at+1)
		}
	case known:
		p.list[at].limit = limit
	default:
		p.list = slices.Insert(p.list, at, &pathQuota{name: strings.Clone(name), limit: limit})
	}
	p.maxPathLen = 0
	for _, x := range p.list {
		p.maxPathLen = max(p.maxPathLen, len(x.name))
	}
}

// Count counts up to maxKeys more of the existing keys under a path that has a quota. It returns the key at which to continue;
// whole is true once all keys are counted.
func (p *pathQuotas) Count(name string, maxKeys int) (next string, whole bool) {
	at, ok := p.find(name)
	if !ok {
		return "", true
	}
	x := p.list[at]
	if !x.fullyCounted {
		x.count(p.rows, func(string) bool {
			maxKeys--
			return maxKeys < 0
		})
	}
	return x.nextUncounted, x.fullyCounted
}

// CountTo recounts a path's keys after a restore, up to the position that Count had reached.
func (p *pathQuotas) CountTo(name, next string, whole bool) {
	if at, ok := p.find(name); ok {
		x := p.list[at]
		x.count(p.rows, func(key string) bool { return !whole && key >= next })
		x.nextUncounted, x.fullyCounted = strings.Clone(next), whole
	}
}

// addPendingPut records how much a put of the transaction being checked would add to each path.
func (p *pathQuotas) addPendingPut(op *PutOp) {
	if len(p.list) == 0 {
		return
	}
	keys, bytes := int64(1), int64(len(op.Key)+len(op.Value))
	if now, had := p.rows.Get(Keys, op.Key); had {
		keys, bytes = 0, int64(len(op.Value)-len(now.Value))
		if op.KeepValue {
			return
		}
	}
	p.forEachAncestor(op.Key, func(x *pathQuota) {
		x.pendingGrowth.Keys += keys
		x.pendingGrowth.Bytes += bytes
		p.pendingPaths = append(p.pendingPaths, x)
	})
}

// clearPending discards the growth recorded by addPendingPut.
func (p *pathQuotas) clearPending() {
	for i, x := range p.pendingPaths {
		x.pendingGrowth, p.pendingPaths[i] = Usage{}, nil
	}
	p.pendingPaths = p.pendingPaths[:0]
}

// checkPending returns an error if the pending puts would exceed the quota of a path. Deletes in the same transaction do not
// offset its puts.
func (p *pathQuotas) checkPending() error {
	for _, x := range p.pendingPaths {
		for _, r := range []struct {
			err                error
			grows, used, limit int64
		}{
			{ErrPathKeys, x.pendingGrowth.Keys, x.used.Keys, x.limit.Keys},
			{ErrPathBytes, x.pendingGrowth.Bytes, x.used.Bytes, x.limit.Bytes},
		} {
			if r.limit > 0 && r.grows > 0 && r.used+r.grows > r.limit {
				return newRejection(Rejection{Err: r.err, Key: x.name, Number: uint64(r.used), Limit: uint64(r.limit)},
					"%d more under %s: %v: %d of %d are in use", r.grows, x.name, r.err, r.used, r.limit)
			}
		}
	}
	return nil
}

// check verifies the usage of each path by recounting.
func (p *pathQuotas) check() error {
	for _, x := range p.list {
		again := &pathQuota{name: x.name}
		again.count(p.rows, func(key string) bool { return !x.fullyCounted && key >= x.nextUncounted })
		if again.used != x.used || x.pendingGrowth != (Usage{}) {
			return fmt.Errorf("%s has %+v, counted are %+v, up to %q (%v)", x.name, again.used, x.used, x.nextUncounted, x.fullyCounted)
		}
	}
	return nil
}

// Limited reports whether a path has a quota.
func (p *pathQuotas) Limited(name string) bool {
	_, ok := p.find(name)
	return ok
}

// Used returns the usage of a path that has a quota, as far as its keys have been counted.
func (p *pathQuotas) Used(name string) Usage {
	if at, ok := p.find(name); ok {
		return p.list[at].used
	}
	return Usage{}
}

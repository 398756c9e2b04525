package consul

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend"
)

// maxSmallTxnOps limits the comparisons and operations of a native transaction that is not marked as large.
const maxSmallTxnOps = 512

// hasWrites reports whether the transaction has a write operation, even one that changes nothing.
func (p *txnPlan) hasWrites() bool {
	for _, k := range p.keys {
		if k.written {
			return true
		}
	}
	return len(p.deletedPrefixes) > 0
}

// lockingSession returns a session that acquires, releases or rewrites its key in the transaction, or 0.
func (p *txnPlan) lockingSession() uint64 {
	for _, op := range p.ops {
		if k := p.keys[op.Key]; (op.Verb == verbLock || op.Verb == verbUnlock) && k.changed {
			return k.holderSession
		}
	}
	return 0
}

// buildRequest translates a plan into a native transaction, which succeeds only while the snapshot is still valid.
func (p *txnPlan) buildRequest() *api.TxnRequest {
	q := &api.TxnRequest{}
	var unchanged []*api.Op
	var remaining []string // the keys of the cell that exist afterwards, sorted
	for _, key := range slices.Sorted(maps.Keys(p.keys)) {
		k, name := p.keys[key], keyPrefix+key
		q.Compares = append(q.Compares, p.comparisons(k)...)
		switch {
		case k.changed && k.exists():
			put := frontend.Put(name, k.encodeValue(), k.owner)
			put.GetPut().KeepSession = k.keepOwner
			q.Success, remaining = append(q.Success, put), append(remaining, name)
			if k.holderSession != 0 && !k.isAcquired() {
				q.Unlocks = append(q.Unlocks, p.unlockRange(name, "", k.deleted))
			}
		case k.changed && !p.isUnderDeletedPrefix(key):
			q.Success = append(q.Success, frontend.Delete(name, ""))
			q.Unlocks = append(q.Unlocks, p.unlockRange(name, "", true))
		case !k.changed && k.written:
			unchanged = append(unchanged, frontend.Delete(name, ""))
		}
	}
	for _, r := range rangesExcluding(p.deletedPrefixes, remaining) {
		q.Success = append(q.Success, frontend.Delete(r.first, r.end))
		q.Unlocks = append(q.Unlocks, p.unlockRange(r.first, r.end, true))
	}
	for _, op := range p.ops {
		if op.Verb == verbGetTree { // fail if any key under the prefix was added or changed since the snapshot
			q.Compares = append(q.Compares, &api.Compare{
				Target: api.Compare_MOD, Result: api.Compare_LESS, Number: p.revision + 1,
				Key: []byte(keyPrefix + op.Key), RangeEnd: []byte(frontend.PrefixEnd(keyPrefix + op.Key)),
			})
		}
	}
	if len(unchanged) > 0 { // a write that changes nothing still needs the write permission
		q.Success = append(q.Success, neverExecuted(unchanged...))
	}
	q.Large = len(q.Compares)+len(q.Success)+len(unchanged) > maxSmallTxnOps
	return q
}

// neverExecuted puts operations into a branch that is authorized, but never runs.
func neverExecuted(ops ...*api.Op) *api.Op {
	return &api.Op{Op: &api.Op_Txn{Txn: &api.TxnRequest{Failure: ops}}}
}

func (p *txnPlan) isUnderDeletedPrefix(key string) bool {
	return slices.ContainsFunc(p.deletedPrefixes, func(under string) bool { return strings.HasPrefix(key, under) })
}

// comparisons returns the conditions under which the plan for a key is still valid.
func (p *txnPlan) comparisons(k *plannedKey) []*api.Compare {
	if k.before == nil {
		return nil
	}
	name := keyPrefix + k.Key
	if p.conflicted && k.changed && !k.isDependedOn && k.before.exists() {
		if plain := stillHeaderlessCompares(name, k.before); plain != nil {
			return plain
		}
	}
	list := []*api.Compare{frontend.Unchanged(name, k.before.revision)}
	if k.holderSession != 0 {
		list = append(list, frontend.TokenIsCurrent(name, k.before.holder.GetToken()))
	}
	return list
}

// stillHeaderlessCompares returns comparisons that hold if a key has not been recreated and still has no header, whatever its
// value. It returns nil for a key with a header. Overwriting a key without a header does not conflict with other writers, so a
// busy key cannot starve a transaction.
func stillHeaderlessCompares(name string, x *kvEntry) []*api.Compare {
	value := &api.Compare{Target: api.Compare_VALUE, Key: []byte(name)}
	switch stored, end := x.encodeValue(), []byte(frontend.PrefixEnd(headerPrefix)); {
	case bytes.Compare(stored, []byte(headerPrefix)) < 0:
		value.Result, value.Value = api.Compare_LESS, []byte(headerPrefix)
	case bytes.Compare(stored, end) > 0:
		value.Result, value.Value = api.Compare_GREATER, end
	default:
		return nil
	}
	return []*api.Compare{{Target: api.Compare_CREATE, Key: []byte(name), Number: x.CreateIndex}, value}
}

// unlockRange returns the unlock that ends the grants of Consul sessions in a key range. Only a deletion breaks grants of other
// identities, and it requests that permission only after an attempt has found such a grant.
func (p *txnPlan) unlockRange(name, end string, deleted bool) *api.TxnUnlock {
	return &api.TxnUnlock{Name: []byte(name), RangeEnd: []byte(end), Client: clientKind, BreakOthers: deleted && len(p.foreignSessions) > 0}
}

// keyRange is the half-open range [first, end) of keys in the cell.
type keyRange struct{ first, end string }

// rangesExcluding returns ranges that cover all keys under prefixes, except the keys in the sorted list except. A native
// transaction cannot put a key that it also deletes.
func rangesExcluding(prefixes, except []string) (list []keyRange) {
	covered := "" // the end of the last prefix
	for _, under := range slices.Sorted(slices.Values(prefixes)) {
		first, end := keyPrefix+under, frontend.PrefixEnd(keyPrefix+under)
		if first < covered {
			continue
		}
		covered = end
		for _, key := range except {
			if first <= key && key < end {
				list, first = append(list, keyRange{first, key}), key+"\x00"
			}
		}
		list = append(list, keyRange{first, end})
	}
	return slices.DeleteFunc(list, func(r keyRange) bool { return r.first >= r.end })
}

package invariants

import (
	"testing"

	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
)

// TestKeyCheckerDetectsWrongKeyValueResponses checks that the checker detects each way in which a key-value response can be wrong.
func TestKeyCheckerDetectsWrongKeyValueResponses(t *testing.T) {
	old := store.Record{Key: "key-0", Value: "1", Create: 2, Mod: 2, Version: 1}
	put := store.Record{Key: "key-0", Value: "2", Create: 2, Mod: 3, Version: 2, Session: 9}
	// begin returns a checker for a cell in which revision 3 overwrites a key that revision 2 has written.
	begin := func(rec store.Record) *KeyChecker {
		c := NewKeyChecker([]string{"key-0", "key-1", "key-2", "key-3"})
		c.recordChange(&store.Event{Record: old})
		c.recordHolders("lock-0", 2, locks.Record{Holders: []locks.Holder{{Token: 7}}})
		wantNoViolation(t, "the first put",
			c.checkTxn(&store.Txn{Success: []store.Op{{Put: &store.PutOp{Key: "key-0", Value: []byte("1")}}}},
				&store.TxnResult{Succeeded: true, Revision: 2, Results: []store.OpResult{{Put: &store.PutResult{}}}}))
		wantNoViolation(t, "the first entry",
			c.checkEntryEnd([]store.Event{{Record: old}}, func(uint64) bool { return true }, func(uint64) bool { return true }))
		c.recordChange(&store.Event{Record: rec})
		return c
	}
	txn := func(compares ...store.Compare) *store.Txn {
		return &store.Txn{
			Compares: compares,
			Success: []store.Op{
				{Put: &store.PutOp{Key: "key-0", Value: []byte("2"), Session: 9, Prev: true}},
				{Range: &store.Query{Key: "key-", End: "key."}},
			},
			Failure: []store.Op{{Range: &store.Query{Key: "key-0"}}},
		}
	}
	answer := func(prev store.Record, found ...store.Record) *store.TxnResult {
		return &store.TxnResult{Succeeded: true, Revision: 3, Results: []store.OpResult{
			{Put: &store.PutResult{Prev: prev}}, {Range: &store.RangeResult{Records: found, Count: uint64(len(found))}},
		}}
	}
	guard := store.Compare{Target: store.TargetHeldLock, Relation: store.Equal, Key: "lock-0", Number: 7}
	absent := store.Compare{Target: store.TargetVersion, Relation: store.Equal, Key: "key-0"}
	newer := store.Compare{Target: store.TargetMod, Relation: store.Greater, Key: "key-0", Number: 1}
	other := guard
	other.Number = 8

	c := begin(put)
	wantNoViolation(t, "a put that all compares allow", c.checkTxn(txn(guard, newer), answer(old, put)))
	wantViolation(t, "a second put at the same revision", c.checkTxn(txn(guard, newer), answer(old, put)))
	wantNoViolation(t, "the entry of the put",
		c.checkEntryEnd([]store.Event{{Record: put, Prev: old}}, func(uint64) bool { return true }, func(uint64) bool { return true }))
	wantViolation(t, "a key that outlives its session",
		c.checkEntryEnd(nil, func(uint64) bool { return false }, func(uint64) bool { return false }))
	failed := &store.TxnResult{Revision: 3, Results: []store.OpResult{{Range: &store.RangeResult{Records: []store.Record{put}, Count: 1}}}}
	wantNoViolation(t, "a compare that fails", c.checkTxn(txn(absent), failed))
	wantNoViolation(t, "a fencing token compare that fails", c.checkTxn(txn(other), failed))
	wantViolation(t, "a true compare that fails", c.checkTxn(txn(newer), failed))
	wantNoViolation(t, "a read at its revision", c.CheckRead(2, "key-0", old))
	wantNoViolation(t, "a read of a missing key", c.CheckRead(2, "key-1", store.Record{}))
	wantViolation(t, "a read that returns an old value", c.CheckRead(3, "key-0", old))
	wantViolation(t, "a read that misses an existing key", c.CheckRead(3, "key-0", store.Record{}))

	for what, x := range map[string]struct {
		txn *store.Txn
		got *store.TxnResult
	}{
		"a compare that was ignored": {txn(absent), answer(old, put)},
		"an ignored fencing token":   {txn(other), answer(old, put)},
		"half of the operations":     {txn(), &store.TxnResult{Succeeded: true, Revision: 3, Results: answer(old).Results[:1]}},
		"a wrong previous value":     {txn(), answer(store.Record{}, put)},
		"a stale range":              {txn(), answer(old, old)},
		"a range with nothing in it": {txn(), answer(old)},
	} {
		c := begin(put)
		wantViolation(t, what, c.checkTxn(x.txn, x.got))
	}
	for what, rec := range map[string]store.Record{
		"another value left":   {Key: "key-0", Value: "3", Create: 2, Mod: 3, Version: 2, Session: 9},
		"another owner left":   {Key: "key-0", Value: "2", Create: 2, Mod: 3, Version: 2},
		"another version left": {Key: "key-0", Value: "2", Create: 2, Mod: 3, Version: 1, Session: 9},
		"a put that is lost":   {Key: "key-0", Value: "1", Create: 2, Mod: 2, Version: 1},
		"another key changed":  {Key: "key-1", Value: "2", Create: 3, Mod: 3, Version: 1, Session: 9},
	} {
		c := begin(rec)
		wantViolation(t, what, c.checkTxn(txn(), answer(old, put)))
	}

	// The following cases cover deletions, and changes that no request caused.
	drop := &store.Txn{Success: []store.Op{{Delete: &store.DeleteOp{Key: "key-0", Prev: true}}}}
	dropped := func(n uint64, prevs ...store.Record) *store.TxnResult {
		return &store.TxnResult{
			Succeeded: true,
			Revision:  3,
			Results:   []store.OpResult{{Delete: &store.DeleteResult{Deleted: n, Prevs: prevs}}},
		}
	}
	gone := store.Event{Deleted: true, Record: store.Record{Key: "key-0", Mod: 3}, Prev: old}
	deleted := func() *KeyChecker {
		c := begin(old)
		c.recordChange(&gone)
		return c
	}
	c = deleted()
	wantViolation(t, "a deletion without a request",
		c.checkEntryEnd([]store.Event{gone}, func(uint64) bool { return false }, func(uint64) bool { return false }))
	c = deleted()
	wantNoViolation(t, "a deletion", c.checkTxn(drop, dropped(1, old)))
	wantNoViolation(t, "a deletion's entry",
		c.checkEntryEnd([]store.Event{gone}, func(uint64) bool { return false }, func(uint64) bool { return false }))
	wantNoViolation(t, "a deletion of a deleted key", c.checkTxn(drop, dropped(0)))
	again := dropped(1, old)
	again.Revision = 4
	wantViolation(t, "a key that is deleted twice", c.checkTxn(drop, again))
	c = deleted()
	wantViolation(t, "a deletion without the previous record", c.checkTxn(drop, dropped(1)))
	c = begin(put)
	wantViolation(t, "a put without a request",
		c.checkEntryEnd([]store.Event{{Record: put, Prev: old}}, func(uint64) bool { return true }, func(uint64) bool { return true }))
	owned := gone
	owned.Prev.Session = 9
	c = deleted()
	wantNoViolation(t, "a deletion with its session",
		c.checkEntryEnd([]store.Event{owned}, func(uint64) bool { return false }, func(uint64) bool { return false }))
	c = deleted()
	wantViolation(t, "a deletion while the key's session lives",
		c.checkEntryEnd([]store.Event{owned}, func(uint64) bool { return true }, func(uint64) bool { return true }))
}

package store

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// checkTxn validates a transaction without reading the state.
func checkTxn(txn *Txn, b TxnLimits) error {
	ops := 0
	if err := b.Of(txn).checkShape(txn, 1, &ops); err != nil {
		return err
	}
	for _, branch := range [][]Op{txn.Success, txn.Failure} {
		if len(branch) == 0 || (len(branch) == 1 && branch[0].Txn == nil) {
			continue // A single operation cannot write a key twice, and the check allocates.
		}
		if _, err := checkWrites(branch); err != nil {
			return err
		}
	}
	return nil
}

// checkShape validates each compare and operation on its own, and their total number and nesting depth.
func (b TxnLimits) checkShape(txn *Txn, depth int, ops *int) error {
	if depth > b.Depth {
		return fmt.Errorf("%w: at most %d levels are allowed", ErrTooDeep, b.Depth)
	}
	*ops += len(txn.Compares) + len(txn.Success) + len(txn.Failure)
	if *ops > b.Ops {
		return fmt.Errorf("%d or more: %w: at most %d are allowed, compares and nested ones included", *ops, ErrTooManyOps, b.Ops)
	}
	for i := range txn.Compares {
		if err := txn.Compares[i].check(); err != nil {
			return fmt.Errorf("compare %d: %w", i, err)
		}
	}
	for _, branch := range [][]Op{txn.Success, txn.Failure} {
		for i := range branch {
			if err := branch[i].check(b, depth, ops); err != nil {
				return fmt.Errorf("operation %d: %w", i, err)
			}
		}
	}
	return nil
}

func (c *Compare) check() error {
	if c.Target >= numTargets || c.Relation >= numRelations {
		return fmt.Errorf("target %d, relation %d: %w: targets are 0 to %d, relations 0 to %d",
			c.Target, c.Relation, ErrInvalidOp, numTargets-1, numRelations-1)
	}
	if c.Target == TargetHeldLock && (c.Relation == Greater || c.Relation == Less || c.End != "") {
		return fmt.Errorf("lock %q: %w: a lock is compared by equal or not equal, and no range of locks", c.Key, ErrInvalidOp)
	}
	return checkKeyRange(c.Key, c.End)
}

// matches reports whether the compare holds for a record. It adds the cost of comparing long values to work.
func (c *Compare) matches(r Record, work *int) bool {
	var order int
	switch c.Target {
	case TargetValue:
		order = compareWithCost(r.Value, c.Value, work)
	case TargetVersion:
		order = cmp.Compare(r.Version, c.Number)
	case TargetCreate:
		order = cmp.Compare(r.Create, c.Number)
	case TargetMod:
		order = cmp.Compare(r.Mod, c.Number)
	case TargetSession:
		order = cmp.Compare(r.Session, c.Number)
	}
	switch c.Relation {
	case Equal:
		return order == 0
	case Greater:
		return order > 0
	case Less:
		return order < 0
	default:
		return order != 0
	}
}

func (op *Op) check(b TxnLimits, depth int, ops *int) error {
	set := 0
	for _, is := range []bool{op.Range != nil, op.Put != nil, op.Delete != nil, op.Txn != nil} {
		if is {
			set++
		}
	}
	if set != 1 {
		return fmt.Errorf("%w: it is %d of range, put, delete and txn, and must be one", ErrInvalidOp, set)
	}
	switch {
	case op.Range != nil:
		if op.Range.Order >= numOrders {
			return fmt.Errorf("order %d: %w: orders are 0 to %d", op.Range.Order, ErrInvalidOp, numOrders-1)
		}
		if err := checkSpace(op.Range.Space); err != nil {
			return err
		}
		return checkKeyRange(op.Range.Key, op.Range.End)
	case op.Put != nil:
		return op.Put.check(b)
	case op.Delete != nil:
		return checkKeyRange(op.Delete.Key, op.Delete.End)
	default:
		return b.checkShape(op.Txn, depth+1, ops)
	}
}

func (op *PutOp) check(b TxnLimits) error {
	if op.KeepValue && len(op.Value) > 0 {
		return fmt.Errorf("put of key %q: %w: a value and to keep the value", op.Key, ErrInvalidOp)
	}
	if op.KeepSession && op.Session != 0 {
		return fmt.Errorf("put of key %q: %w: a session and to keep the session", op.Key, ErrInvalidOp)
	}
	if err := op.checkCounter(); err != nil {
		return err
	}
	return checkWrite(Keys, op.Key, len(op.Value), b.Value)
}

// writeSet holds the keys that a list of operations may put or delete, whichever branches its nested transactions take.
type writeSet struct {
	puts          map[string]struct{}
	deletedKeys   map[string]struct{}
	deletedRanges []*DeleteOp
}

// put adds a key to the set. It returns ErrDuplicateKey if the key is also deleted, or is already put and not listed in except.
func (w *writeSet) put(key string, except map[string]struct{}) error {
	_, twice := w.puts[key]
	if _, fine := except[key]; fine {
		twice = false
	}
	if _, gone := w.deletedKeys[key]; gone {
		twice = true
	}
	for _, d := range w.deletedRanges {
		twice = twice || inKeyRange(key, d.Key, d.End)
	}
	if twice {
		return fmt.Errorf("key %q: %w: it is put once, and not also deleted", key, ErrDuplicateKey)
	}
	w.puts[key] = struct{}{}
	return nil
}

// putAll adds keys in sorted order, so that every replica reports the same duplicate.
func (w *writeSet) putAll(keys, except map[string]struct{}) error {
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if err := w.put(key, except); err != nil {
			return err
		}
	}
	return nil
}

// checkWrites rejects the same duplicate writes as etcd: a key that is put twice, or that is put and also deleted in the same
// list or by an earlier nested transaction.
func checkWrites(ops []Op) (writeSet, error) {
	w := writeSet{puts: map[string]struct{}{}, deletedKeys: map[string]struct{}{}}
	// 1. Deletes of this level.
	for _, op := range ops {
		switch d := op.Delete; {
		case d == nil:
		case d.End == "":
			w.deletedKeys[d.Key] = struct{}{}
		default:
			w.deletedRanges = append(w.deletedRanges, d)
		}
	}
	// 2. Writes of nested transactions. Both branches of a transaction may put the same key, because only one branch runs.
	for _, op := range ops {
		if op.Txn == nil {
			continue
		}
		success, err := checkWrites(op.Txn.Success)
		if err != nil {
			return w, err
		}
		failure, err := checkWrites(op.Txn.Failure)
		if err != nil {
			return w, err
		}
		if err := w.putAll(success.puts, nil); err != nil {
			return w, err
		}
		if err := w.putAll(failure.puts, success.puts); err != nil {
			return w, err
		}
		w.deletedRanges = append(append(w.deletedRanges, success.deletedRanges...), failure.deletedRanges...)
		maps.Copy(w.deletedKeys, success.deletedKeys)
		maps.Copy(w.deletedKeys, failure.deletedKeys)
	}
	// 3. Puts of this level.
	for _, op := range ops {
		if op.Put != nil && !op.Put.needsNumber() {
			if err := w.put(op.Put.Key, nil); err != nil {
				return w, err
			}
		}
	}
	return w, nil
}

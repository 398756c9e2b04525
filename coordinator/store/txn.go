package store

import (
	"fmt"
)

// Target is the attribute of a record that a Compare tests. Its numbers match the wire protocol.
type Target uint8

const (
	TargetValue Target = iota
	TargetVersion
	TargetCreate
	TargetMod
	TargetSession
	TargetHeldLock // whether the lock named Key is held with the token Number

	numTargets
)

// Relation is the operator of a Compare, with the record's attribute on the left. TargetHeldLock supports only Equal (the lock
// is held) and NotEqual (it is not).
type Relation uint8

const (
	Equal Relation = iota
	Greater
	Less
	NotEqual

	numRelations
)

// Compare is a transaction's condition on one key, on every key of a range, or on a lock. A missing key has zero for all
// numbers, and fails every comparison of its value.
type Compare struct {
	Target   Target
	Relation Relation
	Key, End string // as in a Query
	Value    string // the operand for TargetValue
	Number   uint64 // the operand for all other targets
}

// PutOp writes a key of the Keys space.
type PutOp struct {
	Key         string
	Value       []byte
	Session     uint64 // the session that owns the key; 0 for none
	Prev        bool   // return the previous record
	KeepValue   bool   // keep the current value; the key must exist
	KeepSession bool   // keep the current owning session; the key must exist
	// Counter names a key whose decimal value this put increments, after the last operation of the transaction. A missing or
	// empty counter is 0. No other operation may write that key.
	Counter  string
	Numbered bool // append the counter's previous value to Key, as ten or more digits; the resulting key must not exist
}

// DeleteOp deletes a key of the Keys space or a range of keys.
type DeleteOp struct {
	Key, End string // as in a Query
	Prev     bool   // return the deleted records
}

// Op is one operation of a transaction. Exactly one field must be set.
type Op struct {
	Range  *Query
	Put    *PutOp
	Delete *DeleteOp
	Txn    *Txn
}

// Txn runs the operations of Success if all Compares hold, and the operations of Failure otherwise. All compares, including
// those of nested transactions, see the state before the outermost transaction. Operations see the changes of earlier
// operations.
type Txn struct {
	Compares []Compare
	Success  []Op
	Failure  []Op

	// ScanLimit limits the records that the transaction may examine before its first write; 0 means MaxVisited. It applies only to
	// the outermost transaction.
	ScanLimit int
	// Large raises the limit on operations from MaxOps to MaxLargeOps. It applies only to the outermost transaction.
	Large bool
	// Held evaluates TargetHeldLock compares; if nil, no lock is held. It applies only to the outermost transaction.
	Held func(lock string, token uint64) bool
	// Alive reports whether a session that is to own a key exists; if nil, all sessions exist. It applies only to the outermost
	// transaction.
	Alive func(session uint64) bool
}

// TxnResult is the result of a transaction: which operations ran, and their results.
type TxnResult struct {
	Succeeded bool
	Results   []OpResult
	Revision  uint64 // the store's revision after the transaction
}

// OpResult is the result of an Op. The field with the same name as in the Op is set.
type OpResult struct {
	Range  *RangeResult
	Put    *PutResult
	Delete *DeleteResult
	Txn    *TxnResult
}

// PutResult is the result of a PutOp.
type PutResult struct {
	Prev Record // the previous record, if PutOp.Prev was set
	Key  string // the final key of a numbered put, including its sequence number
}

// DeleteResult is the result of a DeleteOp.
type DeleteResult struct {
	Deleted uint64
	Prevs   []Record // the deleted records, if DeleteOp.Prev was set
}

// Txn executes a transaction within the current revision. All checks run before the first write, so nothing changes on error.
//
// These errors do not depend on the state: ErrTooManyOps, ErrTooDeep, ErrInvalidOp, ErrKeyLimit, ErrValueLimit, ErrSpace and
// ErrDuplicateKey.
//
// These errors do: ErrKeyNotFound (keeping the value or owner of a missing key), ErrSessionAbsent, ErrFuture, ErrCompacted,
// ErrDuplicateKey and ErrInvalidOp (for counters and numbered keys), ErrPathKeys, ErrPathBytes, ErrOutgrown (beyond Txn.ScanLimit)
// and ErrTooLarge (beyond MaxVisited, MaxReturned, MaxDeleted or MaxDropped).
func (t *Tx) Txn(txn Txn) (TxnResult, error) {
	if err := checkTxn(&txn, CurrentLimits()); err != nil {
		return TxnResult{}, fmt.Errorf("txn: %w", err)
	}
	b := txnBudget{t: t, maxVisited: txn.ScanLimit}
	defer t.s.pathQuotas.clearPending()
	way, err := t.chooseBranches(&b, &txn, &txn)
	plain, counters := &txn, 0
	if err == nil && b.hasCounter {
		plain, counters, err = t.resolveCounters(&txn, way)
	}
	if err == nil && b.mayExceedLimits() {
		err = b.chargeOps(plain, way)
	}
	if err == nil {
		err = t.s.pathQuotas.checkPending()
	}
	if err != nil {
		return TxnResult{}, fmt.Errorf("txn: %w", err)
	}
	result := t.execute(plain, way)
	result.Results = result.Results[:len(result.Results)-counters]
	return result, nil
}

// txnPath records which branch a transaction takes, and the paths of the transactions nested in that branch, in order.
type txnPath struct {
	succeeded bool
	nested    []txnPath
}

func (w txnPath) ops(txn *Txn) []Op {
	if w.succeeded {
		return txn.Success
	}
	return txn.Failure
}

// chooseBranches evaluates the compares, and validates the chosen operations against the current state.
func (t *Tx) chooseBranches(b *txnBudget, root, txn *Txn) (txnPath, error) {
	w := txnPath{succeeded: true}
	for i := range txn.Compares {
		holds := t.evalCompare(b, root, &txn.Compares[i])
		if err := b.check(); err != nil {
			return txnPath{}, fmt.Errorf("compare %d: %w", i, err)
		}
		if !holds {
			w.succeeded = false
			break
		}
	}
	for i, op := range w.ops(txn) {
		b.classifyOp(&op)
		var err error
		switch {
		case op.Range != nil:
			err = t.s.checkQuery(*op.Range)
		case op.Put != nil:
			if !op.Put.needsNumber() {
				t.s.pathQuotas.addPendingPut(op.Put)
			}
			err = t.checkPut(root, op.Put)
		case op.Txn != nil:
			var n txnPath
			n, err = t.chooseBranches(b, root, op.Txn)
			w.nested = append(w.nested, n)
		}
		if err != nil {
			return txnPath{}, fmt.Errorf("operation %d: %w", i, err)
		}
	}
	return w, nil
}

// checkPut verifies that the key and the session that a put refers to exist, where the put requires them.
func (t *Tx) checkPut(root *Txn, op *PutOp) error {
	if op.KeepValue || op.KeepSession {
		if _, ok := t.Get(Keys, op.Key); !ok {
			return newRejection(Rejection{Err: ErrKeyNotFound, Key: op.Key}, "keep the value or session of key %q: %v",
				op.Key, ErrKeyNotFound)
		}
	}
	if op.Session != 0 && root.Alive != nil && !root.Alive(op.Session) {
		return newRejection(Rejection{Err: ErrSessionAbsent, Key: op.Key, Number: op.Session}, "session %d for key %q: %v",
			op.Session, op.Key, ErrSessionAbsent)
	}
	return nil
}

// evalCompare reports whether a compare holds in the current state.
func (t *Tx) evalCompare(b *txnBudget, root *Txn, c *Compare) bool {
	if c.Target == TargetHeldLock {
		held := root.Held != nil && root.Held(c.Key, c.Number)
		return held == (c.Relation == Equal)
	}
	found, all := false, true
	t.s.Visit(Query{Key: c.Key, End: c.End}, func(r Record) bool {
		found = true
		all = c.matches(r, &b.compareWork)
		return b.chargeVisit() && all
	})
	if !found {
		return c.Target != TargetValue && c.matches(Record{}, &b.compareWork)
	}
	return all
}

// execute runs the operations on the chosen path.
func (t *Tx) execute(txn *Txn, w txnPath) TxnResult {
	result := TxnResult{Succeeded: w.succeeded}
	for _, op := range w.ops(txn) {
		var r OpResult
		switch {
		case op.Range != nil:
			found, err := t.s.Range(*op.Range)
			if err != nil {
				panic(fmt.Sprintf("store: a range that was checked is refused: %v", err))
			}
			r.Range = &found
		case op.Put != nil:
			r.Put = t.executePut(op.Put)
		case op.Delete != nil:
			r.Delete = t.executeDelete(op.Delete)
		case op.Txn != nil:
			nested := t.execute(op.Txn, w.nested[0])
			w.nested = w.nested[1:]
			r.Txn = &nested
		}
		result.Results = append(result.Results, r)
	}
	result.Revision = t.s.revision
	return result
}

func (t *Tx) executePut(op *PutOp) *PutResult {
	value, session := op.Value, op.Session
	if op.KeepValue || op.KeepSession {
		// The key exists: checkPut has found it, and checkWrites rejects transactions that both put and delete a key.
		now, _ := t.Get(Keys, op.Key)
		if op.KeepValue {
			value = []byte(now.Value)
		}
		if op.KeepSession {
			session = now.Session
		}
	}
	prev := t.put(Keys, op.Key, value, session)
	if !op.Prev {
		prev = Record{}
	}
	if op.Numbered {
		return &PutResult{Key: op.Key}
	}
	return &PutResult{Prev: prev}
}

func (t *Tx) executeDelete(op *DeleteOp) *DeleteResult {
	if !op.Prev {
		return &DeleteResult{Deleted: uint64(t.deleteKeys(Keys, op.Key, op.End))}
	}
	prevs := t.DeleteRange(Keys, op.Key, op.End)
	return &DeleteResult{Deleted: uint64(len(prevs)), Prevs: prevs}
}

// DeleteRange deletes the records of a key or range, given as in a Query, and returns them in key order.
func (t *Tx) DeleteRange(space Space, key, end string) []Record {
	n := t.deleteKeys(space, key, end)
	deleted := growSlice([]Record(nil), n)
	for _, e := range t.events[len(t.events)-n:] {
		deleted = append(deleted, e.Prev)
	}
	return deleted
}

// deleteKeys is like DeleteRange, but returns only the number of records.
func (t *Tx) deleteKeys(space Space, key, end string) int {
	if end == "" {
		if t.Delete(space, key).Exists() {
			return 1
		}
		return 0
	}
	var keys []string
	t.s.Visit(Query{Space: space, Key: key, End: end}, func(r Record) bool {
		keys = append(growSlice(keys, 1), r.Key)
		return true
	})
	t.events = growSlice(t.events, len(keys))
	for i, k := range keys {
		t.Delete(space, k)
		keys[i] = "" // unpins the block
	}
	return len(keys)
}

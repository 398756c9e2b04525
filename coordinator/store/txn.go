package store

import (
	"fmt"
)

// Target is what a Compare looks at. The numbers are those of the wire.
type Target uint8

const (
	TargetValue Target = iota
	TargetVersion
	TargetCreate
	TargetMod
	TargetSession
	TargetHeldLock // whether the lock named Key is held with the token Number

	targets
)

// Relation is what a Compare asks for: the record's is Equal to, Greater than,
// Less than or NotEqual to the given one. A held lock knows Equal (it is held)
// and NotEqual (it is not) alone.
type Relation uint8

const (
	Equal Relation = iota
	Greater
	Less
	NotEqual

	relations
)

// Compare is a condition on a key of the Keys space, on every key of a range,
// or on a lock. An absent key has zero for all numbers, and no comparison of
// its value holds.
type Compare struct {
	Target   Target
	Relation Relation
	Key, End string // as in a Query
	Value    string // with TargetValue
	Number   uint64 // with all others
}

// PutOp writes a key of the Keys space.
type PutOp struct {
	Key         string
	Value       []byte
	Session     uint64 // owner, 0: none
	Prev        bool   // return the record as it was before
	KeepValue   bool   // leave the value as it is; the key exists
	KeepSession bool   // leave the owner as it is; the key exists
	// Counter is a key that counts the put: its value, a decimal number, rises by one after the last operation of the
	// transaction. An absent or empty one is 0. No other operation may write it.
	Counter  string
	Numbered bool // the count before this put is appended to Key, in ten digits or more; that key does not exist
}

// DeleteOp deletes a key of the Keys space or a range of keys.
type DeleteOp struct {
	Key, End string // as in a Query
	Prev     bool   // return the records as they were before
}

// Op is one operation; exactly one field is set.
type Op struct {
	Range  *Query
	Put    *PutOp
	Delete *DeleteOp
	Txn    *Txn
}

// Txn runs the operations of Success if all Compares hold, and otherwise those of Failure.
// All compares, also of nested transactions, see the state before the outermost one.
// Operations see the changes of earlier ones.
type Txn struct {
	Compares []Compare
	Success  []Op
	Failure  []Op

	// Most is how many records it may look at before its first write; 0: MaxVisited. Only the outermost transaction has it.
	Most int
	// Large allows MaxLargeOps in place of MaxOps. Only the outermost transaction has it.
	Large bool
	// Held answers TargetHeldLock; nil: no lock is held. Only the outermost transaction has it.
	Held func(lock string, token uint64) bool
	// Alive reports whether a session that will own a key exists; nil: all do. Only the
	// outermost transaction has it.
	Alive func(session uint64) bool
}

// TxnResult is the result of a transaction: which operations ran, and their results.
type TxnResult struct {
	Succeeded bool
	Results   []OpResult
	Revision  uint64 // of the store when it was done
}

// OpResult answers an Op; the field of the same name is set.
type OpResult struct {
	Range  *RangeResult
	Put    *PutResult
	Delete *DeleteResult
	Txn    *TxnResult
}

// PutResult answers a PutOp.
type PutResult struct {
	Prev Record // if asked for
	Key  string // of a numbered put, with its number
}

// DeleteResult answers a DeleteOp.
type DeleteResult struct {
	Deleted uint64
	Prevs   []Record // if asked for
}

// Txn carries out a transaction within a revision. Everything that can be
// refused is refused before the first write: on an error nothing has happened.
// These errors do not depend on the state: ErrTooManyOps, ErrTooDeep, ErrInvalidOp,
// ErrKeyBounds, ErrValueBounds, ErrSpace and ErrDuplicateKey. These do: ErrKeyNotFound
// (to keep the value or owner of an absent key), ErrSessionAbsent, ErrFuture, ErrDuplicateKey and
// ErrInvalidOp (of counters and numbered keys),
// ErrCompacted, ErrPathKeys, ErrPathBytes, ErrOutgrown (past Most) and ErrTooLarge
// (past MaxVisited, MaxReturned, MaxDeleted or MaxDropped).
func (t *Tx) Txn(txn Txn) (TxnResult, error) {
	if err := checkTxn(&txn, Newest()); err != nil {
		return TxnResult{}, fmt.Errorf("txn: %w", err)
	}
	b := budget{t: t, most: txn.Most}
	defer t.s.paths.forget()
	way, err := t.choose(&b, &txn, &txn)
	plain, counters := &txn, 0
	if err == nil && b.counted {
		plain, counters, err = t.count(&txn, way)
	}
	if err == nil && b.exhaustible() {
		err = b.weigh(plain, way)
	}
	if err == nil {
		err = t.s.paths.room()
	}
	if err != nil {
		return TxnResult{}, fmt.Errorf("txn: %w", err)
	}
	result := t.carryOut(plain, way)
	result.Results = result.Results[:len(result.Results)-counters]
	return result, nil
}

// way is the branch that a transaction takes, and the ways of the transactions nested in
// that branch, in order.
type way struct {
	succeeded bool
	nested    []way
}

func (w way) ops(txn *Txn) []Op {
	if w.succeeded {
		return txn.Success
	}
	return txn.Failure
}

// choose evaluates the compares and checks what will be carried out against
// the present state.
func (t *Tx) choose(b *budget, root, txn *Txn) (way, error) {
	w := way{succeeded: true}
	for i := range txn.Compares {
		holds := t.holds(b, root, &txn.Compares[i])
		if err := b.check(); err != nil {
			return way{}, fmt.Errorf("compare %d: %w", i, err)
		}
		if !holds {
			w.succeeded = false
			break
		}
	}
	for i, op := range w.ops(txn) {
		b.note(&op)
		var err error
		switch {
		case op.Range != nil:
			err = t.s.checkQuery(*op.Range)
		case op.Put != nil:
			if !op.Put.unresolved() {
				t.s.paths.grow(op.Put)
			}
			err = t.checkPut(root, op.Put)
		case op.Txn != nil:
			var n way
			n, err = t.choose(b, root, op.Txn)
			w.nested = append(w.nested, n)
		}
		if err != nil {
			return way{}, fmt.Errorf("operation %d: %w", i, err)
		}
	}
	return w, nil
}

// checkPut checks what a put needs to find.
func (t *Tx) checkPut(root *Txn, op *PutOp) error {
	if op.KeepValue || op.KeepSession {
		if _, ok := t.Get(Keys, op.Key); !ok {
			return refusal(Refusal{Err: ErrKeyNotFound, Key: op.Key}, "keep the value or session of key %q: %v", op.Key, ErrKeyNotFound)
		}
	}
	if op.Session != 0 && root.Alive != nil && !root.Alive(op.Session) {
		return refusal(Refusal{Err: ErrSessionAbsent, Key: op.Key, Number: op.Session}, "session %d for key %q: %v", op.Session, op.Key, ErrSessionAbsent)
	}
	return nil
}

// holds evaluates a compare.
func (t *Tx) holds(b *budget, root *Txn, c *Compare) bool {
	if c.Target == TargetHeldLock {
		held := root.Held != nil && root.Held(c.Key, c.Number)
		return held == (c.Relation == Equal)
	}
	found, all := false, true
	t.s.Visit(Query{Key: c.Key, End: c.End}, func(r Record) bool {
		found = true
		all = c.matches(r, &b.work)
		return b.look() && all
	})
	if !found {
		return c.Target != TargetValue && c.matches(Record{}, &b.work)
	}
	return all
}

// carryOut does what was chosen.
func (t *Tx) carryOut(txn *Txn, w way) TxnResult {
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
			r.Put = t.carryOutPut(op.Put)
		case op.Delete != nil:
			prevs := t.DeleteRange(Keys, op.Delete.Key, op.Delete.End)
			r.Delete = &DeleteResult{Deleted: uint64(len(prevs))}
			if op.Delete.Prev {
				r.Delete.Prevs = prevs
			}
		case op.Txn != nil:
			nested := t.carryOut(op.Txn, w.nested[0])
			w.nested = w.nested[1:]
			r.Txn = &nested
		}
		result.Results = append(result.Results, r)
	}
	result.Revision = t.s.revision
	return result
}

func (t *Tx) carryOutPut(op *PutOp) *PutResult {
	value, session := op.Value, op.Session
	if op.KeepValue || op.KeepSession {
		// It exists: checkPut has found it, and checkWrites refuses transactions that
		// delete a key that they put.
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

// DeleteRange deletes the records of a key or range, as a Query names it, and
// returns them in the order of their keys.
func (t *Tx) DeleteRange(space Space, key, end string) []Record {
	if end == "" {
		if r := t.Delete(space, key); r.Exists() {
			return []Record{r}
		}
		return nil
	}
	var found []Record
	size := 0
	t.s.Visit(Query{Space: space, Key: key, End: end}, func(r Record) bool {
		found = append(room(found, 1), r)
		size += eventRoom + len(r.Key) + len(r.Value)
		return true
	})
	t.events = room(t.events, len(found))
	t.s.history.open = room(t.s.history.open, size)
	for _, r := range found {
		t.Delete(space, r.Key)
	}
	return found
}

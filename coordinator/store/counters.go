package store

import (
	"fmt"
	"math"
	"slices"
	"strconv"
)

// A put can be counted in another key, and have the count in its own key. Clients that add to one queue then get
// their numbers without a compare that all but one of them would fail.

// MaxNumber is the most bytes that a count adds to the key of a numbered put.
const MaxNumber = 20

// unresolved reports whether the key of a put still lacks its number.
func (op *PutOp) unresolved() bool { return op.Numbered && op.Counter != "" }

// checkCounter checks the counter of a put without the state.
func (op *PutOp) checkCounter() error {
	switch {
	case op.Counter == "" && op.Numbered:
		return fmt.Errorf("put of key %q: %w: a numbered put needs a counter", op.Key, ErrInvalidOp)
	case op.Counter == "":
		return nil
	case op.Numbered && (op.KeepValue || op.KeepSession):
		return fmt.Errorf("put of key %q: %w: a numbered key is new, and has nothing to keep", op.Key, ErrInvalidOp)
	case op.Numbered && len(op.Key) > MaxKey-MaxNumber:
		return fmt.Errorf("numbered key of %d bytes: %w: at most %d bytes are allowed before the number", len(op.Key), ErrKeyBounds, MaxKey-MaxNumber)
	}
	if err := checkKey(op.Counter); err != nil {
		return fmt.Errorf("counter: %w", err)
	}
	return nil
}

// counting turns the counted puts of a transaction into plain ones.
type counting struct {
	t      *Tx
	counts map[string]uint64 // the next number of each counter
	order  []string          // of the counters, by their first use
	writes []Op              // all that are chosen, at every depth
}

// count returns what a transaction carries out, with numbers in its keys. The puts of its counters are the last
// operations, and `added` is how many those are.
func (t *Tx) count(txn *Txn, w way) (plain *Txn, added int, err error) {
	c := counting{t: t, counts: map[string]uint64{}}
	ops, err := c.resolve(txn, w)
	if err != nil {
		return nil, 0, err
	}
	for _, key := range c.order {
		was, _ := t.Get(Keys, key)
		op := Op{Put: &PutOp{Key: key, Value: strconv.AppendUint(nil, c.counts[key], 10), Session: was.Session}}
		t.s.paths.grow(op.Put)
		ops, c.writes = append(ops, op), append(c.writes, op)
	}
	if _, err := checkWrites(c.writes); err != nil {
		return nil, 0, err
	}
	return &Txn{Success: ops, Failure: ops}, len(c.order), nil
}

// resolve returns the chosen operations of a transaction with their final keys.
func (c *counting) resolve(txn *Txn, w way) ([]Op, error) {
	ops := slices.Clone(w.ops(txn))
	for i := range ops {
		var err error
		switch op := &ops[i]; {
		case op.Txn != nil:
			var nested []Op
			nested, err = c.resolve(op.Txn, w.nested[0])
			op.Txn, w.nested = &Txn{Success: nested, Failure: nested}, w.nested[1:]
		case op.Put != nil && op.Put.Counter != "":
			op.Put, err = c.take(*op.Put)
			fallthrough
		case op.Range == nil:
			c.writes = append(c.writes, *op)
		}
		if err != nil {
			return nil, fmt.Errorf("operation %d: %w", i, err)
		}
	}
	return ops, nil
}

// take counts a put, and returns it without its counter.
func (c *counting) take(op PutOp) (*PutOp, error) {
	n, known := c.counts[op.Counter]
	if !known {
		c.order = append(c.order, op.Counter)
		if r, _ := c.t.Get(Keys, op.Counter); r.Value != "" {
			var err error
			if n, err = strconv.ParseUint(r.Value, 10, 64); err != nil {
				n = math.MaxUint64
			}
		}
	}
	if n == math.MaxUint64 {
		return nil, refusal(Refusal{Err: ErrInvalidOp, Key: op.Counter}, "counter %q: %v: its value is no decimal number that can rise", op.Counter, ErrInvalidOp)
	}
	c.counts[op.Counter], op.Counter = n+1, ""
	if op.Numbered {
		op.Key = fmt.Sprintf("%s%010d", op.Key, n)
		if _, taken := c.t.Get(Keys, op.Key); taken {
			return nil, refusal(Refusal{Err: ErrDuplicateKey, Key: op.Key}, "numbered key %q: it exists already: delete it, or put a higher number into the counter", op.Key)
		}
		c.t.s.paths.grow(&op)
	}
	return &op, nil
}

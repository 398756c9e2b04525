package store

import (
	"fmt"
	"math"
	"slices"
	"strconv"
)

// A put can increment a counter that is stored in another key, and append the count to its own key. Clients that append to one
// queue thus get unique sequence numbers without a compare that all but one of them would fail.

// MaxNumber is the maximum number of bytes that the sequence number adds to the key of a numbered put.
const MaxNumber = 20

// needsNumber reports whether the put's key still lacks its sequence number.
func (op *PutOp) needsNumber() bool { return op.Numbered && op.Counter != "" }

// checkCounter validates the counter options of a put, without reading the state.
func (op *PutOp) checkCounter() error {
	switch {
	case op.Counter == "" && op.Numbered:
		return fmt.Errorf("put of key %q: %w: a numbered put needs a counter", op.Key, ErrInvalidOp)
	case op.Counter == "":
		return nil
	case op.Numbered && (op.KeepValue || op.KeepSession):
		return fmt.Errorf("put of key %q: %w: a numbered key is new, and has nothing to keep", op.Key, ErrInvalidOp)
	case op.Numbered && len(op.Key) > MaxKey-MaxNumber:
		return fmt.Errorf("numbered key of %d bytes: %w: at most %d bytes are allowed before the number",
			len(op.Key), ErrKeyLimit, MaxKey-MaxNumber)
	}
	if err := checkKey(op.Counter); err != nil {
		return fmt.Errorf("counter: %w", err)
	}
	return nil
}

// counterResolver rewrites a transaction's puts with counters into plain puts.
type counterResolver struct {
	t      *Tx
	counts map[string]uint64 // the next number of each counter
	order  []string          // the counter keys, in order of first use
	writes []Op              // all chosen writes, including those of nested transactions
}

// resolveCounters returns a plain transaction in which numbered keys have their sequence numbers. It appends a put for each
// counter, and returns the number of these puts as added.
func (t *Tx) resolveCounters(txn *Txn, w txnPath) (plain *Txn, added int, err error) {
	c := counterResolver{t: t, counts: map[string]uint64{}}
	ops, err := c.resolve(txn, w)
	if err != nil {
		return nil, 0, err
	}
	for _, key := range c.order {
		was, _ := t.Get(Keys, key)
		op := Op{Put: &PutOp{Key: key, Value: strconv.AppendUint(nil, c.counts[key], 10), Session: was.Session}}
		t.s.pathQuotas.addPendingPut(op.Put)
		ops, c.writes = append(ops, op), append(c.writes, op)
	}
	if _, err := checkWrites(c.writes); err != nil {
		return nil, 0, err
	}
	return &Txn{Success: ops, Failure: ops}, len(c.order), nil
}

// resolve returns the chosen operations of a transaction with their final keys.
func (c *counterResolver) resolve(txn *Txn, w txnPath) ([]Op, error) {
	ops := slices.Clone(w.ops(txn))
	for i := range ops {
		var err error
		switch op := &ops[i]; {
		case op.Txn != nil:
			var nested []Op
			nested, err = c.resolve(op.Txn, w.nested[0])
			op.Txn, w.nested = &Txn{Success: nested, Failure: nested}, w.nested[1:]
		case op.Put != nil && op.Put.Counter != "":
			op.Put, err = c.assignNumber(*op.Put)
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

// assignNumber increments the put's counter, and returns an equivalent put without a counter.
func (c *counterResolver) assignNumber(op PutOp) (*PutOp, error) {
	n, known := c.counts[op.Counter]
	if !known {
		c.order = append(c.order, op.Counter)
		if r, _ := c.t.Get(Keys, op.Counter); r.Value != "" {
			var err error
			n, err = strconv.ParseUint(r.Value, 10, 64)
			if err != nil {
				n = math.MaxUint64
			}
		}
	}
	if n == math.MaxUint64 {
		return nil, newRejection(Rejection{Err: ErrInvalidOp, Key: op.Counter},
			"counter %q: %v: its value is no decimal number that can rise", op.Counter, ErrInvalidOp)
	}
	c.counts[op.Counter], op.Counter = n+1, ""
	if op.Numbered {
		op.Key = fmt.Sprintf("%s%010d", op.Key, n)
		if _, taken := c.t.Get(Keys, op.Key); taken {
			return nil, newRejection(Rejection{Err: ErrDuplicateKey, Key: op.Key},
				"numbered key %q: it exists already: delete it, or put a higher number into the counter", op.Key)
		}
		c.t.s.pathQuotas.addPendingPut(&op)
	}
	return &op, nil
}

package witness

import (
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
)

// randomTxnOp returns a random transaction on keys.
func (w *entryGenerator) randomTxnOp() machine.Op {
	o := &machine.Txn{Txn: w.randomTxn(1)}
	if w.oneIn(2) {
		o.Request = w.nextRequest(w.randomSession())
	}
	if w.oneIn(60) {
		for range store.MaxDepth {
			o.Txn = store.Txn{Success: []store.Op{{Txn: new(o.Txn)}}}
		}
	}
	return o
}

func (w *entryGenerator) randomTxn(depth int) (t store.Txn) {
	for range w.IntN(3) {
		t.Compares = append(t.Compares, w.randomCompare())
	}
	for _, way := range []*[]store.Op{&t.Success, &t.Failure} {
		for range w.IntN(3) {
			*way = append(*way, w.keyOp(depth))
		}
	}
	return t
}

func (w *entryGenerator) randomKey() string { return string(rune('k' + w.IntN(6))) }

// randomRangeEnd returns the end of a range, which often selects a single key.
func (w *entryGenerator) randomRangeEnd() string {
	return []string{"", "", "", "n", "z", store.Everything}[w.IntN(6)]
}

// randomRevision returns a revision, which may be compacted or lie in the future.
func (w *entryGenerator) randomRevision() uint64 {
	newest := w.machine.Store().Revision()
	if w.oneIn(5) {
		return newest + 1
	}
	return newest - min(newest, uint64(w.IntN(120)))
}

func (w *entryGenerator) randomValue() []byte {
	if w.large && w.oneIn(4) {
		return make([]byte, []int{100_000, store.MaxValue}[w.IntN(2)])
	}
	return make([]byte, w.IntN(200))
}

func (w *entryGenerator) randomCompare() store.Compare {
	c := store.Compare{Target: store.Target(w.IntN(5)), Key: w.randomKey(), Number: uint64(w.IntN(4))}
	if w.oneIn(4) {
		_, name, token := w.randomGrant(w.oneIn(2))
		return store.Compare{
			Target:   store.TargetHeldLock,
			Key:      string(name),
			Number:   uint64(token),
			Relation: []store.Relation{store.Equal, store.NotEqual}[w.IntN(2)],
		}
	}
	c.Relation, c.End = store.Relation(w.IntN(4)), w.randomRangeEnd()
	return c
}

func (w *entryGenerator) keyOp(depth int) (op store.Op) {
	switch k := w.IntN(10); {
	case k < 5:
		op.Put = &store.PutOp{Key: w.randomKey(), Value: w.randomValue(), Prev: w.oneIn(2)}
		if w.oneIn(3) {
			op.Put.Session = uint64(w.randomSession())
		}
		if w.oneIn(6) {
			op.Put.Value, op.Put.KeepValue = nil, true
		}
	case k < 7:
		op.Delete = &store.DeleteOp{Key: w.randomKey(), End: w.randomRangeEnd(), Prev: w.oneIn(2)}
	case k < 9 || depth > 2:
		op.Range = &store.Query{
			Space: store.Space(w.IntN(3)), Key: "a", End: w.randomRangeEnd(), Limit: uint64(w.IntN(4)),
			KeysOnly: w.oneIn(4), CountOnly: w.oneIn(6), Order: store.Order(w.IntN(5)), Descending: w.oneIn(2),
		}
		if w.large {
			op.Range.Space, op.Range.End, op.Range.Limit = store.Keys, store.Everything, 0
		}
		if w.oneIn(3) {
			op.Range.Revision = w.randomRevision()
		}
	default:
		nested := w.randomTxn(depth + 1)
		op.Txn = &nested
	}
	return op
}

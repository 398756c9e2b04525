package store

// A transaction that writes and also reads a lot blocks all other requests while it is applied. It can instead be applied
// without its range reads. Their results are then reconstructed from the history ([Store.CompleteTxn]).

// ReadsOnly reports whether no branch of the transaction writes.
func (t *Txn) ReadsOnly() bool {
	for _, ops := range [...][]Op{t.Success, t.Failure} {
		for _, op := range ops {
			if op.Put != nil || op.Delete != nil || (op.Txn != nil && !op.Txn.ReadsOnly()) {
				return false
			}
		}
	}
	return true
}

// Plain reports whether the transaction accesses only single keys, and returns no records.
func (t *Txn) Plain() bool {
	for i := range t.Compares {
		if t.Compares[i].End != "" {
			return false
		}
	}
	for _, ops := range [...][]Op{t.Success, t.Failure} {
		for _, op := range ops {
			if op.Range != nil || (op.Put != nil && op.Put.Prev) || (op.Delete != nil && (op.Delete.End != "" || op.Delete.Prev)) ||
				(op.Txn != nil && !op.Txn.Plain()) {
				return false
			}
		}
	}
	return true
}

// WithoutRanges returns a copy of the transaction with all range reads removed.
func (t *Txn) WithoutRanges() Txn {
	c := *t
	for _, ops := range [...]*[]Op{&c.Success, &c.Failure} {
		var kept []Op
		for _, op := range *ops {
			if op.Txn != nil {
				nested := op.Txn.WithoutRanges()
				op.Txn = &nested
			}
			if op.Range == nil {
				kept = append(kept, op)
			}
		}
		*ops = kept
	}
	return c
}

// Lacks reports whether r, a result of this transaction, is missing the results of its range reads.
func (t *Txn) Lacks(r *TxnResult) bool {
	ops := txnPath{succeeded: r.Succeeded}.ops(t)
	if len(r.Results) < len(ops) {
		return true
	}
	for i, op := range ops {
		if op.Txn != nil && r.Results[i].Txn != nil && op.Txn.Lacks(r.Results[i].Txn) {
			return true
		}
	}
	return false
}

// countChanges returns how many records the operation wrote or deleted.
func (x *OpResult) countChanges() (n int) {
	switch {
	case x.Put != nil:
		n = 1
	case x.Delete != nil:
		n = int(x.Delete.Deleted)
	case x.Txn != nil:
		for i := range x.Txn.Results {
			n += x.Txn.Results[i].countChanges()
		}
	}
	return n
}

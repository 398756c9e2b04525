package store

import "fmt"

// TxnReading reads what a transaction reads, in steps between which the store may change. All of it is as it was at one
// revision.
//
//   - ReadTxn answers a transaction that writes nothing as Tx.Txn does. Of one that writes, it finds out how long
//     reading will take, and its operations do not see the changes of earlier ones.
//   - CompleteTxn completes the result of a transaction that was carried out without its ranges.
type TxnReading struct {
	s        *Store
	txn      *Txn
	revision uint64        // that the next operation sees
	views    [spaces]*past // of whole spaces, which all operations share
	held     map[*Compare]bool
	made     []Event // what a completed transaction has changed, and the next operation does not see yet
	complete bool
	beside   bool // the log does not read the same again, so Work need not tell how long that takes

	budget    budget
	work      int // but for that of reading
	kept      int // the part of it that is left without ranges
	under     []*branch
	comparing *comparing
	reading   *Reading
	result    TxnResult
}

// branch is a transaction on the way to its result; the nested ones are behind it.
type branch struct {
	txn    *Txn
	result *TxnResult
	made   []OpResult // of the operations that were carried out, from the next one on
	chosen bool       // its compares are done
	next   int        // compare or operation
}

// comparing is a compare on the way to its end.
type comparing struct {
	q          Query // from its Key on nothing has been read yet
	found, all bool
}

const (
	// MaxWork is what reading for one transaction may take: a processor is busy with it for some two seconds. See workBytes.
	MaxWork = 20 << 20
	// deletedWork is what deleting a record takes.
	deletedWork = 10
)

// ReadTxn begins to read for a transaction that [CheckTxn] allows.
func (s *Store) ReadTxn(txn *Txn) *TxnReading {
	r := &TxnReading{s: s, txn: txn, held: map[*Compare]bool{}, beside: txn.ReadsOnly()}
	r.begin()
	return r
}

// begin begins at the present revision.
func (r *TxnReading) begin() {
	r.revision, r.views = r.s.revision, [spaces]*past{}
	r.hold(r.txn)
	r.budget, r.kept, r.comparing, r.reading = budget{}, 0, nil, nil
	r.result = TxnResult{Revision: r.revision}
	r.under = []*branch{{txn: r.txn, result: &r.result}}
}

// hold asks which locks are held, which only the present can tell.
func (r *TxnReading) hold(t *Txn) {
	for i := range t.Compares {
		if c := &t.Compares[i]; c.Target == TargetHeldLock {
			r.held[c] = r.txn.Held != nil && r.txn.Held(c.Key, c.Number)
		}
	}
	for _, ops := range [...][]Op{t.Success, t.Failure} {
		for _, op := range ops {
			if op.Txn != nil {
				r.hold(op.Txn)
			}
		}
	}
}

// CompleteTxn begins to read the ranges that a result of the transaction lacks. ErrCompacted: that is too late.
func (s *Store) CompleteTxn(txn *Txn, made *TxnResult) (*TxnReading, error) {
	r := &TxnReading{s: s, txn: txn, revision: made.Revision, complete: true, beside: true}
	if (&OpResult{Txn: made}).changes() > 0 {
		r.revision-- // and then from one change to the next
		r.made = s.ChangesAt(made.Revision)
	}
	if err := s.checkRevision(r.revision); err != nil {
		return nil, fmt.Errorf("txn: %w", err)
	}
	r.result = TxnResult{Revision: made.Revision, Succeeded: made.Succeeded}
	r.under = []*branch{{txn: txn, result: &r.result, made: made.Results, chosen: true}}
	return r, nil
}

// Work is what it has taken so far, as MaxWork counts it.
func (r *TxnReading) Work() int {
	if r.reading != nil {
		return r.work + r.reading.Work()
	}
	return r.work
}

// Kept is the part of Work that carrying the transaction out takes without its ranges.
func (r *TxnReading) Kept() int { return r.kept }

// Returned is the size of the records that the transaction returns, as far as they were read.
func (r *TxnReading) Returned() int { return r.budget.returned }

// Result is the answer after the last step.
func (r *TxnReading) Result() *TxnResult { return &r.result }

// Step does so much work, and reports whether that was all. It refuses what Tx.Txn refuses with the same errors, and
// with ErrTooLarge what takes more than MaxWork.
func (r *TxnReading) Step(most int) (done bool, err error) {
	if !r.complete && r.s.checkRevision(r.revision) != nil {
		r.begin() // its revision was compacted meanwhile
	}
	for upTo := r.Work() + most; r.Work() < upTo && len(r.under) > 0; {
		b := r.under[len(r.under)-1]
		switch ops := (way{succeeded: b.result.Succeeded}).ops(b.txn); {
		case !b.chosen && b.next < len(b.txn.Compares):
			err = r.compare(b, &b.txn.Compares[b.next], upTo)
		case !b.chosen:
			b.chosen, b.next, b.result.Succeeded = true, 0, true
		case b.next < len(ops):
			if err = r.operate(b, &ops[b.next], upTo); err != nil {
				err = fmt.Errorf("operation %d: %w", b.next, err)
			}
		default:
			r.under = r.under[:len(r.under)-1]
		}
		if err == nil && r.Work() > MaxWork {
			err = refusal(Refusal{Err: ErrTooLarge, Number: uint64(r.Work()), Limit: MaxWork},
				"%v: it takes as long as looking at %d records or more, and %d are allowed; to compare or sort 1 KiB of values counts as one; nothing happened: read fewer ranges, or order them by something else than the value", ErrTooLarge, r.Work(), MaxWork)
		}
		if err != nil {
			return false, fmt.Errorf("txn: %w", err)
		}
	}
	return len(r.under) == 0, nil
}

// view returns a space as it was at the revision.
func (r *TxnReading) view(space Space) *past {
	if r.views[space] == nil {
		r.views[space] = pastOf(Query{Space: space, End: Everything, Revision: r.revision})
	}
	return r.views[space]
}

// look counts a record or a change that is looked at, if there is work left for it.
func (r *TxnReading) look(upTo int) bool {
	if r.work >= upTo {
		return false
	}
	r.work++
	return true
}

// compare goes on with a compare.
func (r *TxnReading) compare(b *branch, c *Compare, upTo int) error {
	holds := r.held[c] == (c.Relation == Equal)
	if c.Target != TargetHeldLock {
		before := r.work
		done, all := r.compareKeys(c, upTo)
		r.kept += r.work - before
		if err := r.budget.check(); err != nil {
			return fmt.Errorf("compare %d: %w", b.next, err)
		}
		if !done {
			return nil
		}
		holds, r.comparing = all, nil
	}
	if b.next++; !holds {
		b.chosen, b.next = true, 0
	}
	return nil
}

func (r *TxnReading) compareKeys(c *Compare, upTo int) (done, holds bool) {
	keys := r.view(Keys)
	if !keys.learn(r.s, func() bool { return r.look(upTo) }) {
		return false, false
	}
	if r.comparing == nil {
		r.comparing = &comparing{q: Query{Key: c.Key, End: c.End}.span(), all: true}
	}
	x := r.comparing
	ended := keys.goOn(r.s, &x.q, func() bool { return r.look(upTo) && r.budget.look() }, func(rec Record) bool {
		x.found, x.all = true, c.matches(rec, &r.work)
		return x.all
	})
	if ended && !x.found {
		return true, c.Target != TargetValue && c.matches(Record{}, &r.work)
	}
	return ended || !x.all, x.all
}

// operate goes on with an operation.
func (r *TxnReading) operate(b *branch, op *Op, upTo int) error {
	switch {
	case op.Range != nil:
		if done, err := r.read(*op.Range, upTo); !done || err != nil {
			return err
		}
		found := r.reading.Result()
		found.Revision = r.revision
		r.finish()
		if err := r.give(found.Records); err != nil {
			return err
		}
		b.result.Results = append(b.result.Results, OpResult{Range: &found})
	case r.complete:
		if len(b.made) == 0 {
			return fmt.Errorf("%w: it has no result", ErrInvalidOp) // of another transaction with the same number
		}
		x := b.made[0]
		b.made = b.made[1:]
		if op.Txn != nil && x.Txn != nil {
			r.nest(b, &branch{txn: op.Txn, made: x.Txn.Results, chosen: true}, TxnResult{Revision: x.Txn.Revision, Succeeded: x.Txn.Succeeded})
			break
		}
		b.result.Results = append(b.result.Results, x)
		keys := r.view(Keys)
		for n := x.changes(); n > 0 && len(r.made) > 0; n-- {
			keys.pass(&r.made[0])
			r.revision = r.made[0].Revision()
			r.made = r.made[1:]
		}
	case op.Txn != nil:
		r.nest(b, &branch{txn: op.Txn}, TxnResult{Revision: r.revision})
	case op.Put != nil && op.Put.Prev:
		if was, ok := r.s.Get(Keys, op.Put.Key); ok {
			if err := r.give([]Record{was}); err != nil {
				return err
			}
		}
	case op.Delete != nil:
		q := Query{Key: op.Delete.Key, End: op.Delete.End, CountOnly: !op.Delete.Prev}
		if done, err := r.read(q, upTo); !done || err != nil {
			return err
		}
		gone := r.reading.Result()
		r.finish()
		r.work += int(gone.Count) * deletedWork
		r.kept += int(gone.Count) * deletedWork
		if err := r.give(gone.Records); err != nil {
			return err
		}
	}
	b.next++
	return nil
}

// nest begins with a nested transaction.
func (r *TxnReading) nest(b, nested *branch, result TxnResult) {
	nested.result = &result
	b.result.Results = append(b.result.Results, OpResult{Txn: nested.result})
	r.under = append(r.under, nested)
}

// read goes on with a range, and reports whether it has been read.
func (r *TxnReading) read(q Query, upTo int) (done bool, err error) {
	if r.reading == nil {
		if err := r.s.checkQuery(q); err != nil {
			return false, err
		}
		if q.Limit == 0 || q.Limit > mostRecords {
			q.Limit = mostRecords // that many exceed MaxReturned, however small they are
		}
		if q.Revision != 0 {
			r.reading = r.s.read(q, pastOf(q.span()), nil)
		} else {
			r.reading = r.s.read(q, r.view(q.Space), r.view(Holders))
		}
		if r.beside {
			r.reading.tally()
		}
	}
	done, err = r.reading.Step(upTo - r.Work())
	if err != nil {
		return false, err
	}
	all := r.budget
	all.visited += r.reading.visited
	return done, all.check()
}

// finish ends a range that has been read.
func (r *TxnReading) finish() {
	r.work += r.reading.Work()
	r.budget.visited += r.reading.visited
	r.reading = nil
}

// give counts records that are returned.
func (r *TxnReading) give(list []Record) error {
	for _, rec := range list {
		if !r.budget.give(rec) {
			return r.budget.check()
		}
	}
	return nil
}

package store

import "fmt"

// TxnReading performs the reads of a transaction in steps, between which the store may change. All reads see one revision.
//
//   - ReadTxn returns the same result as Tx.Txn for a read-only transaction. For
//     a transaction that writes, it only estimates the cost of the reads, and
//     operations do not see the changes of earlier operations.
//   - CompleteTxn fills in the range results of a transaction that was applied
//     without its range reads.
type TxnReading struct {
	s             *Store
	txn           *Txn
	revision      uint64                      // the revision that the next operation sees
	views         [numSpaces]*historicalRange // a view of each whole space, shared by all operations
	heldLocks     map[*Compare]bool
	pendingEvents []Event // when completing, the transaction's events that the next operation does not see yet
	completing    bool
	localOnly     bool // the reads are not repeated when a log entry is applied, so Work need not predict that cost

	budget        txnBudget
	workUnits     int // work units spent, excluding activeRange
	applyWork     int // the share of work that remains if the range reads are removed
	stack         []*txnFrame
	activeCompare *compareProgress
	activeRange   *IncrementalRead
	result        TxnResult
}

// txnFrame is the progress of one transaction on the stack of nested transactions.
type txnFrame struct {
	txn            *Txn
	result         *TxnResult
	appliedResults []OpResult // when completing, the remaining results of the applied operations
	comparesDone   bool
	next           int // index of the next compare or operation
}

// compareProgress is the state of a compare whose range is being read in steps.
type compareProgress struct {
	q          Query // the part of the range that has not been read yet
	found, all bool
}

const (
	// MaxWork limits the work units that the reads of one transaction may take, which is about two seconds of CPU time.
	MaxWork = 20 << 20
	// workPerDelete is the cost of deleting one record, in work units.
	workPerDelete = 10
)

// ReadTxn starts the incremental reads of a transaction that has passed [CheckTxn].
func (s *Store) ReadTxn(txn *Txn) *TxnReading {
	r := &TxnReading{s: s, txn: txn, heldLocks: map[*Compare]bool{}, localOnly: txn.ReadsOnly()}
	r.restart()
	return r
}

// restart starts the reads from the beginning, at the store's current revision.
func (r *TxnReading) restart() {
	r.revision, r.views = r.s.revision, [numSpaces]*historicalRange{}
	r.captureHeldLocks(r.txn)
	r.budget, r.applyWork, r.activeCompare, r.activeRange = txnBudget{}, 0, nil, nil
	r.result = TxnResult{Revision: r.revision}
	r.stack = []*txnFrame{{txn: r.txn, result: &r.result}}
}

// captureHeldLocks evaluates all TargetHeldLock compares up front, because only the current state can answer them.
func (r *TxnReading) captureHeldLocks(t *Txn) {
	for i := range t.Compares {
		if c := &t.Compares[i]; c.Target == TargetHeldLock {
			r.heldLocks[c] = r.txn.Held != nil && r.txn.Held(c.Key, c.Number)
		}
	}
	for _, ops := range [...][]Op{t.Success, t.Failure} {
		for _, op := range ops {
			if op.Txn != nil {
				r.captureHeldLocks(op.Txn)
			}
		}
	}
}

// CompleteTxn starts reading the range results that are missing from a transaction's result. It returns ErrCompacted if the
// transaction's revision has been compacted.
func (s *Store) CompleteTxn(txn *Txn, made *TxnResult) (*TxnReading, error) {
	r := &TxnReading{s: s, txn: txn, revision: made.Revision, completing: true, localOnly: true}
	if (&OpResult{Txn: made}).countChanges() > 0 {
		r.revision-- // start before the transaction, and advance change by change
		r.pendingEvents = s.ChangesAt(made.Revision)
	}
	if err := s.checkRevision(r.revision); err != nil {
		return nil, fmt.Errorf("txn: %w", err)
	}
	r.result = TxnResult{Revision: made.Revision, Succeeded: made.Succeeded}
	r.stack = []*txnFrame{{txn: txn, result: &r.result, appliedResults: made.Results, comparesDone: true}}
	return r, nil
}

// Work returns the work units spent so far; see MaxWork.
func (r *TxnReading) Work() int {
	if r.activeRange != nil {
		return r.workUnits + r.activeRange.Work()
	}
	return r.workUnits
}

// ApplyWork returns the part of Work that applying the transaction would take even without its range reads.
func (r *TxnReading) ApplyWork() int { return r.applyWork }

// ReturnedBytes returns the size of the result's records that have been read so far.
func (r *TxnReading) ReturnedBytes() int { return r.budget.returnedBytes }

// Result returns the transaction's result after the last step.
func (r *TxnReading) Result() *TxnResult { return &r.result }

// Step continues the reads for up to maxWork work units, and reports whether they are done. It returns the same errors as
// [Tx.Txn], and ErrTooLarge if the total work exceeds MaxWork.
func (r *TxnReading) Step(maxWork int) (done bool, err error) {
	if !r.completing && r.s.checkRevision(r.revision) != nil {
		r.restart() // its revision was compacted meanwhile
	}
	for upTo := r.Work() + maxWork; r.Work() < upTo && len(r.stack) > 0; {
		b := r.stack[len(r.stack)-1]
		switch ops := (txnPath{succeeded: b.result.Succeeded}).ops(b.txn); {
		case !b.comparesDone && b.next < len(b.txn.Compares):
			err = r.stepCompare(b, &b.txn.Compares[b.next], upTo)
		case !b.comparesDone:
			b.comparesDone, b.next, b.result.Succeeded = true, 0, true
		case b.next < len(ops):
			err = r.stepOp(b, &ops[b.next], upTo)
			if err != nil {
				err = fmt.Errorf("operation %d: %w", b.next, err)
			}
		default:
			r.stack = r.stack[:len(r.stack)-1]
		}
		if err == nil && r.Work() > MaxWork {
			err = newRejection(Rejection{Err: ErrTooLarge, Number: uint64(r.Work()), Limit: MaxWork},
				"%v: it takes as long as looking at %d records or more, and %d are allowed; to compare or sort 1 KiB of values counts as one; nothing happened: read fewer ranges, or order them by something else than the value",
				ErrTooLarge, r.Work(), MaxWork)
		}
		if err != nil {
			return false, fmt.Errorf("txn: %w", err)
		}
	}
	return len(r.stack) == 0, nil
}

// view returns the view of a whole space at the transaction's revision.
func (r *TxnReading) view(space Space) *historicalRange {
	if r.views[space] == nil {
		r.views[space] = newHistoricalRange(Query{Space: space, End: Everything, Revision: r.revision})
	}
	return r.views[space]
}

// spendWork charges one work unit, or returns false if the step's work has reached upTo.
func (r *TxnReading) spendWork(upTo int) bool {
	if r.workUnits >= upTo {
		return false
	}
	r.workUnits++
	return true
}

// stepCompare continues evaluating a compare until it is done or the step's work reaches upTo.
func (r *TxnReading) stepCompare(b *txnFrame, c *Compare, upTo int) error {
	holds := r.heldLocks[c] == (c.Relation == Equal)
	if c.Target != TargetHeldLock {
		before := r.workUnits
		done, all := r.compareKeys(c, upTo)
		r.applyWork += r.workUnits - before
		if err := r.budget.check(); err != nil {
			return fmt.Errorf("compare %d: %w", b.next, err)
		}
		if !done {
			return nil
		}
		holds, r.activeCompare = all, nil
	}
	b.next++
	if !holds {
		b.comparesDone, b.next = true, 0
	}
	return nil
}

func (r *TxnReading) compareKeys(c *Compare, upTo int) (done, holds bool) {
	keys := r.view(Keys)
	if !keys.loadChanges(r.s, func() bool { return r.spendWork(upTo) }) {
		return false, false
	}
	if r.activeCompare == nil {
		r.activeCompare = &compareProgress{q: Query{Key: c.Key, End: c.End}.withExplicitEnd(), all: true}
	}
	x := r.activeCompare
	ended := keys.resumeVisit(r.s, &x.q, func() bool { return r.spendWork(upTo) && r.budget.chargeVisit() }, func(rec Record) bool {
		x.found, x.all = true, c.matches(rec, &r.workUnits)
		return x.all
	})
	if ended && !x.found {
		return true, c.Target != TargetValue && c.matches(Record{}, &r.workUnits)
	}
	return ended || !x.all, x.all
}

// stepOp continues an operation until it is done or the step's work reaches upTo.
func (r *TxnReading) stepOp(b *txnFrame, op *Op, upTo int) error {
	switch {
	case op.Range != nil:
		if done, err := r.stepRange(*op.Range, upTo); !done || err != nil {
			return err
		}
		found := r.activeRange.Result()
		found.Revision = r.revision
		r.finishRange()
		if err := r.chargeReturned(found.Records); err != nil {
			return err
		}
		b.result.Results = append(b.result.Results, OpResult{Range: &found})
	case r.completing:
		if len(b.appliedResults) == 0 {
			// The result belongs to a different transaction with the same sequence number.
			return fmt.Errorf("%w: it has no result", ErrInvalidOp)
		}
		x := b.appliedResults[0]
		b.appliedResults = b.appliedResults[1:]
		if op.Txn != nil && x.Txn != nil {
			r.pushNested(b, &txnFrame{txn: op.Txn, appliedResults: x.Txn.Results, comparesDone: true}, TxnResult{
				Revision: x.Txn.Revision, Succeeded: x.Txn.Succeeded,
			})
			break
		}
		b.result.Results = append(b.result.Results, x)
		keys := r.view(Keys)
		for n := x.countChanges(); n > 0 && len(r.pendingEvents) > 0; n-- {
			keys.applyEvent(&r.pendingEvents[0])
			r.revision = r.pendingEvents[0].Revision()
			r.pendingEvents = r.pendingEvents[1:]
		}
	case op.Txn != nil:
		r.pushNested(b, &txnFrame{txn: op.Txn}, TxnResult{Revision: r.revision})
	case op.Put != nil && op.Put.Prev:
		if was, ok := r.s.Get(Keys, op.Put.Key); ok {
			if err := r.chargeReturned([]Record{was}); err != nil {
				return err
			}
		}
	case op.Delete != nil:
		q := Query{Key: op.Delete.Key, End: op.Delete.End, CountOnly: !op.Delete.Prev}
		if done, err := r.stepRange(q, upTo); !done || err != nil {
			return err
		}
		gone := r.activeRange.Result()
		r.finishRange()
		r.workUnits += int(gone.Count) * workPerDelete
		r.applyWork += int(gone.Count) * workPerDelete
		if err := r.chargeReturned(gone.Records); err != nil {
			return err
		}
	}
	b.next++
	return nil
}

// pushNested starts a nested transaction by pushing its frame onto the stack.
func (r *TxnReading) pushNested(b, nested *txnFrame, result TxnResult) {
	nested.result = &result
	b.result.Results = append(b.result.Results, OpResult{Txn: nested.result})
	r.stack = append(r.stack, nested)
}

// stepRange continues a range read, and reports whether it is done.
func (r *TxnReading) stepRange(q Query, upTo int) (done bool, err error) {
	if r.activeRange == nil {
		if err := r.s.checkQuery(q); err != nil {
			return false, err
		}
		if q.Limit == 0 || q.Limit > maxReturnedRecords {
			q.Limit = maxReturnedRecords // that many exceed MaxReturned, however small they are
		}
		if q.Revision != 0 {
			r.activeRange = r.s.newReading(q, newHistoricalRange(q.withExplicitEnd()), nil)
		} else {
			r.activeRange = r.s.newReading(q, r.view(q.Space), r.view(Holders))
		}
		if r.localOnly {
			r.activeRange.enableCountCache()
		}
	}
	done, err = r.activeRange.Step(upTo - r.Work())
	if err != nil {
		return false, err
	}
	all := r.budget
	all.visited += r.activeRange.visited
	return done, all.check()
}

// finishRange adds the cost of the completed range read to the transaction's totals.
func (r *TxnReading) finishRange() {
	r.workUnits += r.activeRange.Work()
	r.budget.visited += r.activeRange.visited
	r.activeRange = nil
}

// chargeReturned counts the records against MaxReturned, and returns an error if they exceed it.
func (r *TxnReading) chargeReturned(list []Record) error {
	for _, rec := range list {
		if !r.budget.chargeReturn(rec) {
			return r.budget.check()
		}
	}
	return nil
}

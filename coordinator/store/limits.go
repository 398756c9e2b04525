package store

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conch-lock/conch/internal/bounds"
)

// txnBudget computes the cost of a transaction before its first write: the records that it reads, the bytes that it returns, and
// the records that it deletes. It takes into account that operations see the changes of earlier operations.
type txnBudget struct {
	t             *Tx
	visited       int
	maxVisited    int // optional limit on visited that is lower than MaxVisited; 0 for none
	compareWork   int // extra work units spent on comparing long values
	returnedBytes int
	deleted       int
	deletedBytes  int // total size of the deleted keys and values

	hasRangeOp bool // a chosen operation reads or deletes a range, or reads at a past revision
	recordOps  int  // how many chosen operations return or delete records

	hasCounter bool // a chosen put has a counter

	puts          []Record   // the records written so far, in key order
	deletedRanges []keyRange // the ranges deleted so far, sorted by their first key
}

// keyRange is the half-open range of keys [first, last).
type keyRange struct{ start, end string }

// maxReturnedRecords is a record count that exceeds MaxReturned even if all records are empty.
const maxReturnedRecords = MaxReturned/recordOverhead + 1

// chargeVisit counts one record or history event that is read, and reports whether the transaction is still within its limit.
func (b *txnBudget) chargeVisit() bool {
	b.visited++
	return b.visited <= MaxVisited && (b.maxVisited == 0 || b.visited <= b.maxVisited)
}

// chargeReturn counts a returned record, and reports whether the transaction is still within MaxReturned.
func (b *txnBudget) chargeReturn(r Record) bool {
	b.returnedBytes += len(r.Key) + len(r.Value) + recordOverhead
	return b.returnedBytes <= MaxReturned
}

// chargeDelete counts a deleted record, and reports whether the transaction is still within its delete limits.
func (b *txnBudget) chargeDelete(r Record) bool {
	b.deleted++
	b.deletedBytes += len(r.Key) + len(r.Value)
	return b.deleted <= MaxDeleted && b.deletedBytes <= MaxDropped
}

// check returns an error if a limit is exceeded.
func (b *txnBudget) check() error {
	if b.maxVisited != 0 && b.visited > b.maxVisited {
		return ErrOutgrown
	}
	if b.visited > MaxVisited {
		return newRejection(Rejection{Err: ErrTooLarge, Number: uint64(b.visited), Limit: MaxVisited},
			"%d records or more to look at: %v: its compares and operations look at %d at most, counted, read, deleted and compared ones together; nothing happened",
			b.visited, ErrTooLarge, MaxVisited)
	}
	if b.returnedBytes > MaxReturned {
		return newRejection(Rejection{Err: ErrTooLarge, Number: uint64(b.returnedBytes), Limit: MaxReturned},
			"%d bytes of records or more to return: %v: its operations return %d at most, with %d for each record beside its key and value; nothing happened: limit its ranges, or ask for keys or counts only",
			b.returnedBytes, ErrTooLarge, MaxReturned, recordOverhead)
	}
	if b.deleted > MaxDeleted || b.deletedBytes > MaxDropped {
		return newRejection(Rejection{Err: ErrTooLarge, Number: uint64(b.deleted), Limit: MaxDeleted},
			"%d records of %d bytes or more to delete: %v: its operations delete %d of %d bytes at most; nothing happened: delete a part of the range at a time",
			b.deleted, b.deletedBytes, ErrTooLarge, MaxDeleted, MaxDropped)
	}
	return nil
}

// classifyOp records the properties of a chosen operation that decide whether the transaction needs a cost check or counter
// resolution.
func (b *txnBudget) classifyOp(op *Op) {
	counts := false
	switch {
	case op.Range != nil:
		b.hasRangeOp = b.hasRangeOp || op.Range.End != "" || op.Range.Revision != 0
		counts = !op.Range.CountOnly
	case op.Put != nil:
		counts = op.Put.Prev
		b.hasCounter = b.hasCounter || op.Put.Counter != ""
	case op.Delete != nil:
		b.hasRangeOp = b.hasRangeOp || op.Delete.End != ""
		counts = true
	}
	if counts {
		b.recordOps++
	}
}

// mayExceedLimits reports whether the chosen operations could exceed a limit. An operation on a single record cannot.
func (b *txnBudget) mayExceedLimits() bool {
	return b.hasRangeOp || b.recordOps > 1 || b.visited > MaxVisited-MaxOps
}

// chargeOps adds up the cost of the chosen operations, and returns an error as soon as a limit is exceeded.
func (b *txnBudget) chargeOps(txn *Txn, w txnPath) error {
	for i, op := range w.ops(txn) {
		switch {
		case op.Range != nil:
			b.chargeRangeOp(*op.Range)
		case op.Put != nil:
			b.chargePutOp(op.Put)
		case op.Delete != nil:
			b.chargeDeleteOp(op.Delete)
		case op.Txn != nil:
			if err := b.chargeOps(op.Txn, w.nested[0]); err != nil {
				return fmt.Errorf("operation %d: %w", i, err)
			}
			w.nested = w.nested[1:]
		}
		if err := b.check(); err != nil {
			return fmt.Errorf("operation %d: %w", i, err)
		}
	}
	return nil
}

func (b *txnBudget) chargeRangeOp(q Query) {
	if q.Limit == 0 || q.Limit > maxReturnedRecords {
		q.Limit = maxReturnedRecords // that many exceed MaxReturned, however small they are
	}
	pick := newRangeCollector(q)
	if q.Revision == 0 {
		b.visit(q, pick.collectAndSort)
	} else {
		b.t.s.visitAtRevision(q, b.chargeVisit, pick.collectAndSort)
	}
	lists := b.t.s.holderListsFor(&q)
	for _, r := range pick.finish().Records {
		if !b.chargeReturn(lists.Whole(r)) {
			return
		}
	}
}

func (b *txnBudget) chargePutOp(op *PutOp) {
	r := Record{Key: op.Key, Value: string(op.Value), Create: b.t.s.revision, Version: 1}
	if !b.t.wrote {
		r.Create++
	}
	r.Mod = r.Create
	b.visit(Query{Key: op.Key}, func(was Record) bool {
		r.Create, r.Version = was.Create, was.Version+1
		if op.KeepValue {
			r.Value = was.Value
		}
		if op.Prev {
			b.chargeReturn(was)
		}
		return false
	})
	i, twice := slices.BinarySearchFunc(b.puts, r.Key, func(p Record, key string) int { return strings.Compare(p.Key, key) })
	if twice {
		b.puts[i] = r
		return
	}
	b.puts = slices.Insert(b.puts, i, r)
}

func (b *txnBudget) chargeDeleteOp(op *DeleteOp) {
	b.visit(Query{Key: op.Key, End: op.End}, func(r Record) bool { return b.chargeDelete(r) && (!op.Prev || b.chargeReturn(r)) })
	b.puts = slices.DeleteFunc(b.puts, func(p Record) bool { return inKeyRange(p.Key, op.Key, op.End) })
	s := keyRange{op.Key, op.End}
	switch op.End {
	case "":
		s.end = op.Key + "\x00"
	case Everything:
		s.end = strings.Repeat("\xff", MaxKey+1)
	}
	i, _ := slices.BinarySearchFunc(b.deletedRanges, s.start, func(x keyRange, first string) int { return strings.Compare(x.start, first) })
	b.deletedRanges = slices.Insert(b.deletedRanges, i, s)
}

// visit calls fn for each record in a range, as the record would be after the transaction's earlier operations.
func (b *txnBudget) visit(q Query, fn func(Record) bool) {
	if q.Space != Keys {
		b.t.s.Visit(q, func(r Record) bool { return b.chargeVisit() && fn(r) })
		return
	}
	puts, gone, deleted := b.puts, b.deletedRanges, ""
	going := true
	upTo := func(key string, all bool) {
		for going && len(puts) > 0 && (all || puts[0].Key < key) {
			if inKeyRange(puts[0].Key, q.Key, q.End) {
				going = b.chargeVisit() && fn(puts[0])
			}
			puts = puts[1:]
		}
	}
	b.t.s.Visit(q, func(r Record) bool {
		upTo(r.Key, false)
		for len(gone) > 0 && gone[0].start <= r.Key {
			deleted, gone = max(deleted, gone[0].end), gone[1:]
		}
		if !going || !b.chargeVisit() {
			going = false
			return false
		}
		if len(puts) > 0 && puts[0].Key == r.Key {
			r, puts = puts[0], puts[1:]
		} else if r.Key < deleted {
			return true
		}
		going = fn(r)
		return going
	})
	upTo("", true)
}

// Limits on keys, values and transactions.
const (
	MaxKey   = bounds.Key   // length of a key in bytes; the minimum is 1
	MaxValue = bounds.Value // length of a value in bytes
	MaxOps   = 512          // compares and operations in a transaction, including nested transactions
	MaxDepth = 16           // nesting depth of transactions, counting the outermost

	MaxLargeOps = 8192 // replaces MaxOps if Txn.Large is set

	// These limits apply to all compares and operations of a transaction together.
	MaxVisited     = 1 << 20  // records compared, counted, read or deleted, plus the history events read for a past revision
	MaxReturned    = 2 << 20  // bytes returned: keys, values, and recordOverhead for each record
	MaxDeleted     = 1 << 16  // records deleted
	MaxDropped     = 64 << 20 // bytes of deleted keys and values, which move into the history
	recordOverhead = 32

	// One work unit is the cost of visiting one record; a CPU does about 10,000 units per millisecond. Comparing or copying
	// bytesPerWorkUnit bytes also costs one unit.
	bytesPerWorkUnit = 1 << 10

	maxRowKey   = 1 << 16 // bytes of any row's key
	maxRowValue = 1 << 30 // bytes of any row's value
)

// TxnLimits holds the limits on a transaction that depend on the cell's feature level.
type TxnLimits struct{ Value, Ops, Depth int }

// CurrentLimits returns the current transaction limits: MaxValue, MaxOps and MaxDepth.
func CurrentLimits() TxnLimits { return TxnLimits{MaxValue, MaxOps, MaxDepth} }

// FirstReleaseLimits returns the transaction limits of the first release.
func FirstReleaseLimits() TxnLimits { return TxnLimits{1 << 20, 128, 4} }

// Of returns the limits that apply to txn, which allow more operations if txn.Large is set.
func (b TxnLimits) Of(txn *Txn) TxnLimits {
	if txn.Large {
		b.Ops = MaxLargeOps
	}
	return b
}

// Allow reports whether a transaction stays within the limits.
func (b TxnLimits) Allow(txn *Txn) bool {
	ops := 0
	return b.allow(txn, 1, &ops)
}

func (b TxnLimits) allow(txn *Txn, depth int, ops *int) bool {
	*ops += len(txn.Compares) + len(txn.Success) + len(txn.Failure)
	if depth > b.Depth || *ops > b.Ops {
		return false
	}
	for _, list := range [...][]Op{txn.Success, txn.Failure} {
		for _, op := range list {
			if (op.Put != nil && len(op.Put.Value) > b.Value) || (op.Txn != nil && !b.allow(op.Txn, depth+1, ops)) {
				return false
			}
		}
	}
	return true
}

// The kinds of rejection, for use with errors.Is. A rejected request leaves the state unchanged. The wrapping error states the
// offending value and the limit.
var (
	ErrKeyLimit      = errors.New("key out of bounds")
	ErrValueLimit    = errors.New("value out of bounds")
	ErrSpace         = errors.New("no such space")
	ErrCompacted     = errors.New("revision has been compacted")
	ErrFuture        = errors.New("revision has not happened yet")
	ErrKeyNotFound   = errors.New("no such key")
	ErrDuplicateKey  = errors.New("key is written twice in one transaction")
	ErrTooManyOps    = errors.New("too many operations in one transaction")
	ErrTooLarge      = errors.New("too much for one transaction")
	ErrOutgrown      = errors.New("there is more to look at than when the transaction was read")
	ErrPathKeys      = errors.New("too many keys under a path")
	ErrPathBytes     = errors.New("too many bytes under a path")
	ErrTooDeep       = errors.New("transactions are nested too deep")
	ErrInvalidOp     = errors.New("malformed operation")
	ErrSessionAbsent = errors.New("no such session")
)

// Rejection is the error for a rejected request. It carries the details that callers need for their own message: the missing key
// or session, or a number and its limit.
type Rejection struct {
	Err           error // one of this package's Err values
	Key           string
	Number, Limit uint64

	text string
}

// Error returns a message with the rejected value and the limit.
func (r *Rejection) Error() string { return r.text }

// Unwrap returns the kind of rejection, such as ErrCompacted.
func (r *Rejection) Unwrap() error { return r.Err }

func newRejection(r Rejection, format string, args ...any) *Rejection {
	r.text = fmt.Sprintf(format, args...)
	return &r
}

// checkSpace returns ErrSpace unless clients may access the space.
func checkSpace(space Space) error {
	if space >= Holders {
		return fmt.Errorf("space %d: %w: it is 0 (keys), 1 (locks) or 2 (elections)", space, ErrSpace)
	}
	return nil
}

func checkKey(key string) error {
	if len(key) == 0 || len(key) > MaxKey {
		return fmt.Errorf("key of %d bytes: %w: 1 to %d bytes are allowed", len(key), ErrKeyLimit, MaxKey)
	}
	return nil
}

func checkValue(n, limit int) error {
	if n > limit {
		return fmt.Errorf("value of %d bytes: %w: at most %d bytes are allowed", n, ErrValueLimit, limit)
	}
	return nil
}

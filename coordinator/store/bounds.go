package store

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conch-lock/conch/bounds"
)

// budget is the cost of a transaction, computed before its first write: the records that it
// reads, the bytes that it returns, and the records that it deletes. It takes into account
// that operations see the changes of earlier ones.
type budget struct {
	t        *Tx
	visited  int
	most     int // how many it may read, if that is less than MaxVisited; 0: it is not
	work     int // for comparisons that took longer than looking at a record
	returned int
	deleted  int
	dropped  int // bytes of what is deleted

	wide  bool // a chosen operation reads or deletes a range, or reads the past
	parts int  // how many of them return or delete records

	counted bool // a chosen put has a counter

	puts []Record // that are put, in the order of their keys
	gone []span   // that are deleted, in the order of their first key
}

// span is the keys from first up to, and without, last.
type span struct{ first, last string }

// mostRecords is more than a transaction can return.
const mostRecords = MaxReturned/recordOverhead + 1

// look counts a record that is read, or a change that leads to one, and reports whether the
// limit allows it.
func (b *budget) look() bool {
	b.visited++
	return b.visited <= MaxVisited && (b.most == 0 || b.visited <= b.most)
}

// give counts a record that is returned, and reports whether the limit allows it.
func (b *budget) give(r Record) bool {
	b.returned += len(r.Key) + len(r.Value) + recordOverhead
	return b.returned <= MaxReturned
}

// drop counts a record that is deleted, and reports whether the limit allows it.
func (b *budget) drop(r Record) bool {
	b.deleted++
	b.dropped += len(r.Key) + len(r.Value)
	return b.deleted <= MaxDeleted && b.dropped <= MaxDropped
}

// check returns an error if a limit is exceeded.
func (b *budget) check() error {
	if b.most != 0 && b.visited > b.most {
		return ErrOutgrown
	}
	if b.visited > MaxVisited {
		return refusal(Refusal{Err: ErrTooLarge, Number: uint64(b.visited), Limit: MaxVisited},
			"%d records or more to look at: %v: its compares and operations look at %d at most, counted, read, deleted and compared ones together; nothing happened", b.visited, ErrTooLarge, MaxVisited)
	}
	if b.returned > MaxReturned {
		return refusal(Refusal{Err: ErrTooLarge, Number: uint64(b.returned), Limit: MaxReturned},
			"%d bytes of records or more to return: %v: its operations return %d at most, with %d for each record beside its key and value; nothing happened: limit its ranges, or ask for keys or counts only", b.returned, ErrTooLarge, MaxReturned, recordOverhead)
	}
	if b.deleted > MaxDeleted || b.dropped > MaxDropped {
		return refusal(Refusal{Err: ErrTooLarge, Number: uint64(b.deleted), Limit: MaxDeleted},
			"%d records of %d bytes or more to delete: %v: its operations delete %d of %d bytes at most; nothing happened: delete a part of the range at a time", b.deleted, b.dropped, ErrTooLarge, MaxDeleted, MaxDropped)
	}
	return nil
}

// note notes an operation that is chosen.
func (b *budget) note(op *Op) {
	counts := false
	switch {
	case op.Range != nil:
		b.wide = b.wide || op.Range.End != "" || op.Range.Revision != 0
		counts = !op.Range.CountOnly
	case op.Put != nil:
		counts = op.Put.Prev
		b.counted = b.counted || op.Put.Counter != ""
	case op.Delete != nil:
		b.wide = b.wide || op.Delete.End != ""
		counts = true
	}
	if counts {
		b.parts++
	}
}

// exhaustible reports whether the chosen operations can exceed a limit at all. A single
// record cannot.
func (b *budget) exhaustible() bool {
	return b.wide || b.parts > 1 || b.visited > MaxVisited-MaxOps
}

// weigh computes the cost of the chosen operations.
func (b *budget) weigh(txn *Txn, w way) error {
	for i, op := range w.ops(txn) {
		switch {
		case op.Range != nil:
			b.weighRange(*op.Range)
		case op.Put != nil:
			b.weighPut(op.Put)
		case op.Delete != nil:
			b.weighDelete(op.Delete)
		case op.Txn != nil:
			if err := b.weigh(op.Txn, w.nested[0]); err != nil {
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

func (b *budget) weighRange(q Query) {
	if q.Limit == 0 || q.Limit > mostRecords {
		q.Limit = mostRecords // that many exceed MaxReturned, however small they are
	}
	pick := newPicker(q)
	if q.Revision == 0 {
		b.visit(q, pick.takeAll)
	} else {
		b.t.s.visitPast(q, b.look, pick.takeAll)
	}
	lists := b.t.s.listsFor(&q)
	for _, r := range pick.all().Records {
		if !b.give(lists.Whole(r)) {
			return
		}
	}
}

func (b *budget) weighPut(op *PutOp) {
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
			b.give(was)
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

func (b *budget) weighDelete(op *DeleteOp) {
	b.visit(Query{Key: op.Key, End: op.End}, func(r Record) bool { return b.drop(r) && (!op.Prev || b.give(r)) })
	b.puts = slices.DeleteFunc(b.puts, func(p Record) bool { return within(p.Key, op.Key, op.End) })
	s := span{op.Key, op.End}
	switch op.End {
	case "":
		s.last = op.Key + "\x00"
	case Everything:
		s.last = strings.Repeat("\xff", MaxKey+1)
	}
	i, _ := slices.BinarySearchFunc(b.gone, s.first, func(x span, first string) int { return strings.Compare(x.first, first) })
	b.gone = slices.Insert(b.gone, i, s)
}

// visit calls fn with the present records of a range as the earlier operations of
// the transaction will leave them.
func (b *budget) visit(q Query, fn func(Record) bool) {
	if q.Space != Keys {
		b.t.s.Visit(q, func(r Record) bool { return b.look() && fn(r) })
		return
	}
	puts, gone, deleted := b.puts, b.gone, ""
	going := true
	upTo := func(key string, all bool) {
		for going && len(puts) > 0 && (all || puts[0].Key < key) {
			if within(puts[0].Key, q.Key, q.End) {
				going = b.look() && fn(puts[0])
			}
			puts = puts[1:]
		}
	}
	b.t.s.Visit(q, func(r Record) bool {
		upTo(r.Key, false)
		for len(gone) > 0 && gone[0].first <= r.Key {
			deleted, gone = max(deleted, gone[0].last), gone[1:]
		}
		if !going || !b.look() {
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

// Bounds of what the store accepts.
const (
	MaxKey   = bounds.Key   // bytes of a key; at least 1
	MaxValue = bounds.Value // bytes of a value
	MaxOps   = 512          // compares and operations of a transaction, nested ones included
	MaxDepth = 16           // levels of transactions within a transaction, the outermost included

	MaxLargeOps = 8192 // in place of MaxOps, for a transaction that is Large

	// Of all compares and operations of a transaction together.
	MaxVisited     = 1 << 20  // records that are compared, counted, read or deleted; of a past range also the changes since then
	MaxReturned    = 2 << 20  // bytes of the records that are returned: their keys, their values, and recordOverhead each
	MaxDeleted     = 1 << 16  // records that are deleted
	MaxDropped     = 64 << 20 // bytes of the keys and values of those: the history takes them
	recordOverhead = 32

	// Work is counted in records that are looked at, of which a processor manages some ten thousand in a
	// millisecond. Comparing or copying workBytes counts as much as one of them.
	workBytes = 1 << 10

	maxRowKey   = 1 << 16 // bytes of any row's key
	maxRowValue = 1 << 30 // bytes of any row's value
)

// Bounds are those of a transaction that depend on the level of a cell.
type Bounds struct{ Value, Ops, Depth int }

// Newest returns the present bounds, which are MaxValue, MaxOps and MaxDepth.
func Newest() Bounds { return Bounds{MaxValue, MaxOps, MaxDepth} }

// Released returns those of the first release.
func Released() Bounds { return Bounds{1 << 20, 128, 4} }

// Of returns the bounds for a transaction, which are wider if it is large.
func (b Bounds) Of(txn *Txn) Bounds {
	if txn.Large {
		b.Ops = MaxLargeOps
	}
	return b
}

// Allow reports whether a transaction keeps to the bounds.
func (b Bounds) Allow(txn *Txn) bool {
	ops := 0
	return b.allow(txn, 1, &ops)
}

func (b Bounds) allow(txn *Txn, depth int, ops *int) bool {
	*ops += len(txn.Compares) + len(txn.Success) + len(txn.Failure)
	if depth > b.Depth || *ops > b.Ops {
		return false
	}
	for _, list := range [...][]Op{txn.Success, txn.Failure} {
		for _, op := range list {
			if op.Put != nil && len(op.Put.Value) > b.Value || op.Txn != nil && !b.allow(op.Txn, depth+1, ops) {
				return false
			}
		}
	}
	return true
}

// Refusals. The state is unchanged after each of them. The error that wraps one has the value
// and what is allowed.
var (
	ErrKeyBounds     = errors.New("key out of bounds")
	ErrValueBounds   = errors.New("value out of bounds")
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

// Refusal wraps such an error with its values, so that callers can word it: the missing key
// or session, or a number and its limit.
type Refusal struct {
	Err           error // one of the above
	Key           string
	Number, Limit uint64

	text string
}

// Error states the value that was refused and what is allowed.
func (r *Refusal) Error() string { return r.text }

// Unwrap gives the kind of the refusal.
func (r *Refusal) Unwrap() error { return r.Err }

func refusal(r Refusal, format string, args ...any) *Refusal {
	r.text = fmt.Sprintf(format, args...)
	return &r
}

// checkSpace checks a space that users may name.
func checkSpace(space Space) error {
	if space >= Holders {
		return fmt.Errorf("space %d: %w: it is 0 (keys), 1 (locks) or 2 (elections)", space, ErrSpace)
	}
	return nil
}

func checkKey(key string) error {
	if len(key) == 0 || len(key) > MaxKey {
		return fmt.Errorf("key of %d bytes: %w: 1 to %d bytes are allowed", len(key), ErrKeyBounds, MaxKey)
	}
	return nil
}

func checkValue(n, most int) error {
	if n > most {
		return fmt.Errorf("value of %d bytes: %w: at most %d bytes are allowed", n, ErrValueBounds, most)
	}
	return nil
}

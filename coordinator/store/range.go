package store

import (
	"fmt"
	"math"
)

// Range returns the records that match a query. It can return ErrSpace, ErrKeyLimit, ErrInvalidOp (an unknown sort order),
// ErrFuture and ErrCompacted. Its cost is proportional to the number of records in the range, plus the number of later events
// when reading a past revision. While a batch is open, it sees the batch's writes.
func (s *Store) Range(q Query) (RangeResult, error) {
	if err := s.checkQuery(q); err != nil {
		return RangeResult{}, fmt.Errorf("range: %w", err)
	}
	pick := newRangeCollector(q)
	if q.Revision == 0 || q.Revision == s.revision {
		s.Visit(q, pick.collectAndSort)
	} else {
		s.visitAtRevision(q, func() bool { return true }, pick.collectAndSort)
	}
	result := pick.finish()
	result.Revision = s.revision
	lists := s.holderListsFor(&q)
	for i := range result.Records {
		result.Records[i] = lists.Whole(result.Records[i])
	}
	return result, nil
}

func (s *Store) checkQuery(q Query) error {
	if err := checkSpace(q.Space); err != nil {
		return err
	}
	if err := checkKeyRange(q.Key, q.End); err != nil {
		return err
	}
	if q.Order >= numOrders {
		return fmt.Errorf("order %d: %w: orders are 0 to %d", q.Order, ErrInvalidOp, numOrders-1)
	}
	return s.checkRevision(q.Revision)
}

// checkKeyRange validates the lengths of a key and a range end. A range may start at Everything, which is the smallest valid
// key.
func checkKeyRange(key, end string) error {
	if err := checkKey(key); err != nil {
		return err
	}
	if len(end) > MaxKey {
		return fmt.Errorf("end of range of %d bytes: %w: at most %d bytes are allowed", len(end), ErrKeyLimit, MaxKey)
	}
	return nil
}

// inKeyRange reports whether key lies in the range from first to end, where end has the meaning of Query.End.
func inKeyRange(key, first, end string) bool {
	switch end {
	case "":
		return key == first
	case Everything:
		return key >= first
	}
	return key >= first && key < end
}

// rangeCollector builds a query's result from the records of its range, applying filters, sort order and limit.
type rangeCollector struct {
	q       Query
	records []Record      // the result so far, if the query uses ascending key order
	sorter  *recordSorter // holds the result instead of records if the query needs sorting
	hasMore bool
	count   uint64 // number of records seen, before filters and limit
}

func newRangeCollector(q Query) rangeCollector {
	p := rangeCollector{q: q}
	if q.Order != ByKey || q.Descending {
		p.sorter = &recordSorter{by: q.Order, descending: q.Descending, limit: int(min(q.Limit, math.MaxInt))}
	}
	return p
}

// collect processes the next record of the range, and reports whether the scan should continue.
func (p *rangeCollector) collect(r Record) bool {
	p.count++
	if !p.q.CountOnly {
		p.addIfMatching(r)
	}
	return !p.q.NoCount || !p.hasMore
}

func (p *rangeCollector) addIfMatching(r Record) {
	q := &p.q
	if r.Mod < q.MinMod || (q.MaxMod != 0 && r.Mod > q.MaxMod) ||
		r.Create < q.MinCreate || (q.MaxCreate != 0 && r.Create > q.MaxCreate) {
		return
	}
	if p.sorter == nil && q.Limit > 0 && uint64(len(p.records)) >= q.Limit {
		p.hasMore = true
		return
	}
	if q.KeysOnly && q.Order != ByValue {
		r.Value = ""
	}
	if p.sorter != nil {
		p.sorter.add(r)
		return
	}
	p.records = append(growSlice(p.records, 1), r)
}

// sortStep sorts the collected records for up to maxWork work units. It reports whether the caller may collect the next record
// or, if last is true, call result.
func (p *rangeCollector) sortStep(last bool, maxWork int) (done bool) {
	return p.sorter == nil || p.sorter.mergeRuns(last, maxWork)
}

// needsSortStep reports whether sortStep must run before the next record is collected.
func (p *rangeCollector) needsSortStep() bool { return p.sorter != nil && p.sorter.needsMerge(false) }

// result returns the query's result, without its Revision.
func (p *rangeCollector) result() (r RangeResult) {
	r.Records, r.More = p.records, p.hasMore
	if p.sorter != nil {
		r.Records, r.More = p.sorter.sorted(), p.sorter.truncated
	}
	if p.q.KeysOnly {
		for i := range r.Records {
			r.Records[i].Value = ""
		}
	}
	if !p.q.NoCount {
		r.Count = p.count
	}
	return r
}

// collectAndSort is collect for a non-incremental read: it finishes any pending sorting at once.
func (p *rangeCollector) collectAndSort(r Record) bool {
	return p.collect(r) && p.sortStep(false, unlimitedWork)
}

func (p *rangeCollector) finish() RangeResult {
	p.sortStep(true, unlimitedWork)
	return p.result()
}

// Order is the sort order of the records that Range returns. Ties are sorted by key.
type Order uint8

const (
	ByKey Order = iota
	ByVersion
	ByCreate
	ByMod
	ByValue

	numOrders
)

// Everything, as the End of a query or delete, selects all keys from Key on.
const Everything = "\x00"

// Query selects the record of one key or the records of a key range, like etcd's RangeRequest.
type Query struct {
	Space Space
	Key   string // the single key, or the start of the range
	End   string // "" for Key alone, Everything for all keys from Key on, or else the exclusive end of the range
	// Revision is the revision to read at; 0 means the current revision.
	Revision uint64
	// Limit is the maximum number of records to return; 0 means no limit.
	Limit     uint64
	KeysOnly  bool // omit the values
	CountOnly bool // return only Count, without records
	// NoCount stops the scan at the limit and leaves Count unset, which makes paging through a long range cheap. It works only
	// with ascending key order.
	NoCount    bool
	Order      Order
	Descending bool
	// These fields filter the returned records by mod and create revision; 0 means no filter. Count ignores them.
	MinMod, MaxMod       uint64
	MinCreate, MaxCreate uint64
}

// RangeResult is the result of a Query.
type RangeResult struct {
	Records  []Record
	Count    uint64 // number of records in the range, ignoring the limit and the revision filters
	More     bool   // the limit cut off further records
	Revision uint64 // the store's revision at the time of the read
}

// CheckTxn returns an error if a transaction is malformed or exceeds the limits b, without reading the state. [Tx.Txn] makes the
// same check with the newest limits.
func CheckTxn(txn *Txn, b TxnLimits) error {
	if err := checkTxn(txn, b); err != nil {
		return fmt.Errorf("txn: %w", err)
	}
	return nil
}

// PrefixEnd returns the Query.End that selects all keys with the prefix.
func PrefixEnd(prefix string) string {
	b := []byte(prefix)
	for i := len(b) - 1; i >= 0; i-- {
		if b[i] < 0xff {
			b[i]++
			return string(b[:i+1])
		}
	}
	return Everything
}

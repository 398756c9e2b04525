package service

import (
	"cmp"
	"errors"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
)

// Limits on the size of a range response.
const (
	maxRangeBytes   = 2 << 20
	maxRangeRecords = 65_536
)

// rangeKeys serves a range read. A serializable read does not wait for the leader.
func (in *queryHandler) rangeKeys(c *Call, q *api.RangeRequest) {
	query, e := decodeQuery(q)
	begin := func() {
		r := &rangeReader{call: c, query: query}
		if q.GetClock() {
			millis, moved := in.cell.Clock()
			r.response.Clock = &api.CellClock{UnixMs: millis, MovedMs: moved}
		}
		r.begin(in)
	}
	switch {
	case e != nil:
		in.reject(c, e)
	case q.GetSerializable():
		begin()
	case q.GetClock():
		in.reads.runAfterCatchUp(c, func() { in.runWithClocks(c, begin) })
	default:
		in.reads.runAfterCatchUp(c, begin)
	}
}

// maxClockWait is how long reads of the cell's time wait for the clocks of the other nodes. It applies once per outage, because a
// node can serve reads without those clocks indefinitely: learners count towards the majority of clocks, but not towards the
// Raft quorum.
const maxClockWait = time.Second

// runWithClocks runs f, which responds to the call, once the node knows the clocks of a majority, or after maxClockWait. A node
// that was cut off can serve reads again before it has those clocks, and would report a past time.
func (in *queryHandler) runWithClocks(c *Call, f func()) {
	if !in.cell.AwaitsClocks() {
		f()
		return
	}
	in.clockWaitEnd = cmp.Or(in.clockWaitEnd, in.now()+maxClockWait)
	deadline := in.clockWaitEnd
	if in.now() >= deadline {
		f()
		return
	}
	in.polled.add(c, func(last bool) (done bool) {
		if !last && in.cell.AwaitsClocks() && in.now() < deadline {
			return false
		}
		done = true // also after a panic
		defer in.recoverPanic(c)
		if last {
			c.Reject(apierror.Stopping())
		} else if in.authorizer.authorizeOrReject(c) {
			f()
		}
		return done
	})
}

// decodeQuery validates and decodes a range request.
func decodeQuery(q *api.RangeRequest) (store.Query, *api.Error) {
	if e := checkSpace(q.GetSpace()); e != nil {
		return store.Query{}, e
	}
	if e := checkKeyRange(q.GetKey(), q.GetRangeEnd()); e != nil {
		return store.Query{}, e
	}
	if o := q.GetOrder(); o < api.Order_ORDER_KEY || o > api.Order_ORDER_VALUE {
		return store.Query{}, apierror.Invalid("order: got %d: must be between 0 (key) and 4 (value)", o)
	}
	return store.Query{
		Space: store.Space(q.GetSpace()), Key: string(q.GetKey()), End: string(q.GetRangeEnd()),
		Revision: q.GetRevision(), Limit: q.GetLimit(),
		KeysOnly: q.GetKeysOnly(), CountOnly: q.GetCountOnly(),
		NoCount: q.GetNoCount() && q.GetOrder() == api.Order_ORDER_KEY && !q.GetDescending(),
		Order:   store.Order(q.GetOrder()), Descending: q.GetDescending(),
		MinMod: q.GetMinModRevision(), MaxMod: q.GetMaxModRevision(),
		MinCreate: q.GetMinCreateRevision(), MaxCreate: q.GetMaxCreateRevision(),
	}, nil
}

// rangeReader builds the response to a range read. It takes several steps if the range has many records, even if few are
// returned, as for a count.
type rangeReader struct {
	call  *Call
	query store.Query

	store         *store.Store           // the store that reading was started on
	scan          *store.IncrementalRead // nil if the scan has to start or restart
	found         *store.RangeResult
	hasMemory     bool // memory for the largest response is reserved before the scan
	responseBytes int
	response      api.RangeResponse
}

// begin responds immediately if the range is small. Otherwise the scan restarts when the call reaches the front of the fair
// queue, and holds no memory until then.
func (r *rangeReader) begin(in *queryHandler) {
	if r.scanStep(in, maxVisitedInline) {
		return
	}
	r.scan = nil
	next := func() { in.scheduleNextStep(r.call, func() { r.continueRead(in) }) }
	if r.query.CountOnly || (r.query.Limit > 0 && r.query.Limit <= maxVisitedInline) {
		next() // The result is as small as that of a first step, so the call can wait for memory after the scan.
		return
	}
	r.hasMemory = true
	in.withResponseMemory(r.call, maxRangeBytes, next)
}

// continueRead scans the next batch of records.
func (r *rangeReader) continueRead(in *queryHandler) {
	if !r.scanStep(in, MaxVisited) {
		in.scheduleNextStep(r.call, func() { r.continueRead(in) })
	}
}

// scanStep scans at most maxRecords more records. If that ends the scan, it starts the response and returns true.
func (r *rangeReader) scanStep(in *queryHandler, maxRecords int) (hasEnded bool) {
	err := r.readRecords(in.machine().Store(), maxRecords)
	switch {
	case err != nil:
		in.reject(r.call, readError(in.machine().Store(), err))
	case r.found == nil:
		return false
	case r.hasMemory:
		r.encodeAndReply(in)
	default:
		in.withResponseMemory(r.call, estimateRangeBytes(r.query.Space, r.found.Records), func() { r.encodeAndReply(in) })
	}
	return true
}

// encodeAndReply encodes the next batch of records, and responds once all records are encoded.
func (r *rangeReader) encodeAndReply(in *queryHandler) {
	if r.encodeRecords(in) {
		in.reply(r.call, &api.Response{Result: &api.Response_Range{Range: &r.response}})
		return
	}
	in.scheduleNextStep(r.call, func() { r.encodeAndReply(in) })
}

// Estimated sizes of an encoded record, excluding its key and value.
const (
	keyOverheadBytes  = 64
	lockOverheadBytes = 512 // larger, because lock holders have labels
)

// estimateRangeBytes estimates the size of a response that contains the given records.
func estimateRangeBytes(space store.Space, list []store.Record) (size int) {
	extra := keyOverheadBytes
	if space != store.Keys {
		extra = lockOverheadBytes
	}
	for i := range list {
		size += len(list[i].Key) + len(list[i].Value) + extra
		if size >= maxRangeBytes {
			return maxRangeBytes
		}
	}
	return size
}

// readRecords scans at most maxRecords more records, and sets r.found when the scan is complete.
func (r *rangeReader) readRecords(s *store.Store, maxRecords int) error {
	if r.query.End == "" && r.query.Revision == 0 { // a single key
		found, err := s.Range(r.query)
		r.setResult(found)
		return err
	}
	if r.scan == nil || r.store != s { // first step, or a snapshot has replaced the store
		q := r.query
		if q.Limit == 0 || q.Limit > maxRangeRecords {
			q.Limit = maxRangeRecords
		}
		reading, err := s.Read(q)
		if err != nil {
			return err
		}
		r.store, r.scan = s, reading
	}
	done, err := r.scan.Step(maxRecords)
	switch {
	case errors.Is(err, store.ErrCompacted) && r.query.Revision == 0:
		r.scan = nil // restart at the current revision
		return nil
	case done:
		r.call.chargeWork(r.scan.Work())
		r.setResult(r.scan.Result())
		r.scan = nil
	}
	return err
}

func (r *rangeReader) setResult(found store.RangeResult) {
	r.found = &found
	r.response.More, r.response.Count, r.response.Revision = found.More, found.Count, found.Revision
}

// encodeRecords encodes up to MaxEncoded more bytes of records, and reports whether the response is complete.
func (r *rangeReader) encodeRecords(in *queryHandler) (done bool) {
	for encoded := 0; encoded < MaxEncoded && len(r.found.Records) > 0; {
		kv := in.encodeRecord(r.query.Space, r.found.Records[0])
		n := kv.SizeVT() + 8
		if r.responseBytes+n > maxRangeBytes && r.responseBytes > 0 {
			r.response.More = true
			return true
		}
		r.response.Kvs = append(r.response.Kvs, kv)
		r.found.Records = r.found.Records[1:]
		r.responseBytes += n
		encoded += n
	}
	return len(r.found.Records) == 0
}

// encodeRecord encodes a store record without the identities of holders. The value of a lock is an encoded LockInfo, and the
// value of an election is an encoded ElectionInfo.
func (in *queryHandler) encodeRecord(space store.Space, rec store.Record) *api.KeyValue {
	return in.encodeRecordFor(hideAllIdentities, space, rec)
}

// encodeRecordFor is like encodeRecord, but includes the holder identities that pass the filter.
func (in *queryHandler) encodeRecordFor(see identityFilter, space store.Space, rec store.Record) *api.KeyValue {
	kv := encodeKeyValue(rec)
	switch {
	case rec.Value == "":
	case space == store.Locks:
		kv.Value = in.encodeLockValue(rec, see)
	case space == store.Elections:
		kv.Value = in.encodeElectionValue(rec, see)
	}
	return kv
}

func encodeKeyValue(rec store.Record) *api.KeyValue {
	kv := &api.KeyValue{
		Key: []byte(rec.Key), CreateRevision: rec.Create, ModRevision: rec.Mod,
		Version: rec.Version, Session: rec.Session,
	}
	if rec.Value != "" {
		kv.Value = []byte(rec.Value)
	}
	return kv
}

func decodeTxn(q *api.TxnRequest) (*machine.Txn, *api.Error) {
	ops := txnOpCounter{limit: store.CurrentLimits().Of(&store.Txn{Large: q.GetLarge()}).Ops}
	t, e := decodeStoreTxn(q, 1, &ops)
	t.Large = q.GetLarge()
	op := &machine.Txn{Request: decodeRequestID(q), Txn: t, Serializable: q.GetSerializable()}
	if e == nil {
		op.Renewals, e = decodeRenewals(q.GetRenewals())
	}
	if j := q.GetJobAudit(); j != nil {
		op.JobAudit = machine.JobAudit{Action: machine.Action(j.GetAction()), Reason: j.GetReason(), By: j.GetBy()}
	}
	for _, u := range q.GetUnlocks() {
		op.Unlocks = append(op.Unlocks, machine.Unlock{
			Name:   string(u.GetName()),
			End:    string(u.GetRangeEnd()),
			Client: u.GetClient(),
			Break:  u.GetBreakOthers(),
		})
	}
	return op, e
}

func encodeTxn(s *Service, c *Call, p machine.Reply) *api.Response {
	txnHandler{s.queries}.replyCommitted(c, p.Txn)
	return nil
}

// txnOpCounter counts the comparisons and operations of a transaction, including nested transactions.
type txnOpCounter struct{ count, limit int }

func decodeStoreTxn(q *api.TxnRequest, depth int, ops *txnOpCounter) (t store.Txn, e *api.Error) {
	if depth > store.MaxDepth {
		return t, apierror.Because(api.Cause_TOO_MANY_OPERATIONS, "transactions are nested too deeply (limit %d)", store.MaxDepth)
	}
	if depth > 1 && len(q.GetUnlocks()) > 0 {
		return t, apierror.Invalid("unlocks: a nested transaction cannot release locks: set this field in the outermost transaction")
	}
	if depth > 1 && q.GetJobAudit() != nil {
		return t, apierror.Invalid("job_audit: must be set only in the outermost transaction")
	}
	ops.count += len(q.GetCompares()) + len(q.GetSuccess()) + len(q.GetFailure())
	if ops.count > ops.limit {
		return t, apierror.Because(api.Cause_TOO_MANY_OPERATIONS,
			"too many comparisons and operations in one transaction: %d or more (limit %d)", ops.count, ops.limit)
	}
	for i, x := range q.GetCompares() {
		if x.GetTarget() < api.Compare_VALUE || x.GetTarget() > api.Compare_HELD_LOCK ||
			x.GetResult() < api.Compare_EQUAL || x.GetResult() > api.Compare_NOT_EQUAL {
			return t, apierror.Invalid("compares[%d]: got target %d and result %d: the target must be 0 to 5, and the result 0 to 3",
				i, x.GetTarget(), x.GetResult())
		}
		t.Compares = append(t.Compares, store.Compare{
			Target: store.Target(x.GetTarget()), Relation: store.Relation(x.GetResult()),
			Key: string(x.GetKey()), End: string(x.GetRangeEnd()), Value: string(x.GetValue()), Number: x.GetNumber(),
		})
	}
	t.Success, e = decodeStoreOps(q.GetSuccess(), depth, ops)
	if e != nil {
		return t, e
	}
	t.Failure, e = decodeStoreOps(q.GetFailure(), depth, ops)
	return t, e
}

func decodeStoreOps(list []*api.Op, depth int, ops *txnOpCounter) ([]store.Op, *api.Error) {
	var out []store.Op
	for i, x := range list {
		var op store.Op
		switch x := x.GetOp().(type) {
		case *api.Op_Range:
			query, e := decodeQuery(x.Range)
			if e != nil {
				return nil, e
			}
			op.Range = &query
		case *api.Op_Put:
			p := x.Put
			op.Put = &store.PutOp{
				Key: string(p.GetKey()), Value: p.GetValue(), Session: p.GetSession(),
				Prev: p.GetPrev(), KeepValue: p.GetKeepValue(), KeepSession: p.GetKeepSession(),
				Counter: string(p.GetCounter()), Numbered: p.GetNumbered(),
			}
		case *api.Op_Delete:
			d := x.Delete
			op.Delete = &store.DeleteOp{Key: string(d.GetKey()), End: string(d.GetRangeEnd()), Prev: d.GetPrev()}
		case *api.Op_Txn:
			nested, e := decodeStoreTxn(x.Txn, depth+1, ops)
			if e != nil {
				return nil, e
			}
			op.Txn = &nested
		default:
			return nil, apierror.Invalid("operation %d is empty or unknown: must be range, put, delete or txn", i)
		}
		out = append(out, op)
	}
	return out, nil
}

func decodeCompact(q *api.CompactRequest) (*machine.Compact, *api.Error) {
	return &machine.Compact{Revision: q.GetRevision()}, nil
}

func encodeCompact(_ *Service, _ *Call, p machine.Reply) *api.Response {
	return &api.Response{Result: &api.Response_Compact{Compact: &api.CompactResponse{Revision: p.Revision}}}
}

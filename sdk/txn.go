package sdk

import (
	"context"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk/internal/argcheck"
)

// Txn is a transaction. It runs Then if all comparisons succeed, and Else otherwise, atomically in one revision.
//
// A transaction that exceeds one of these limits fails with ErrLimitReached and has no effect:
//
//   - 512 comparisons and operations in total, nested up to 16 deep
//   - 1,048,576 records read
//   - 2 MiB of records returned, counting 32 bytes per record in addition to its key and value
//   - 65,536 records or 64 MiB deleted
type Txn struct {
	If   []Compare
	Then []Op
	Else []Op
}

// Compare is a condition on keys or on a lock. Create one with [ValueIs], [VersionIs], [LockHeld] or a similar
// function.
type Compare struct{ wire *api.Compare }

// Is is the operator of a Compare. The stored value is its left operand.
type Is int

// The comparison operators.
const (
	Equal Is = iota
	Greater
	Less
	NotEqual
)

// ValueIs compares the value of a key.
func ValueIs(key string, is Is, value []byte) Compare {
	return Compare{&api.Compare{Target: api.Compare_VALUE, Result: api.Compare_Result(is), Key: []byte(key), Value: value}}
}

// VersionIs compares a key's version, which is 0 if the key does not exist.
func VersionIs(key string, is Is, n uint64) Compare {
	return compareNumber(api.Compare_VERSION, key, is, n)
}

// CreateRevisionIs compares a key's create revision, which is 0 if the key does not exist.
func CreateRevisionIs(key string, is Is, n uint64) Compare {
	return compareNumber(api.Compare_CREATE, key, is, n)
}

// ModRevisionIs compares a key's mod revision, which is 0 if the key does not exist.
func ModRevisionIs(key string, is Is, n uint64) Compare {
	return compareNumber(api.Compare_MOD, key, is, n)
}

// SessionIs compares the ID of the session that owns a key, which is 0 if the key has no owner.
func SessionIs(key string, is Is, id SessionID) Compare {
	return compareNumber(api.Compare_SESSION, key, is, uint64(id))
}

// LockHeld succeeds if token belongs to a current holder of the lock, or to the leader of the election with that name. Use it to
// fence writes to the key-value store.
func LockHeld(lock string, token Token) Compare {
	return compareNumber(api.Compare_HELD_LOCK, lock, Equal, uint64(token))
}

func compareNumber(target api.Compare_Target, key string, is Is, n uint64) Compare {
	return Compare{&api.Compare{Target: target, Result: api.Compare_Result(is), Key: []byte(key), Number: n}}
}

// Op is one operation of a transaction. Create one with [RangeOp], [PutOp], [DeleteOp] or [TxnOp].
type Op struct{ wire *api.Op }

// RangeOp reads a range of keys.
func RangeOp(keys KeyRange, opts ...RangeOption) Op {
	return Op{&api.Op{Op: &api.Op_Range{Range: rangeRequest(keys, opts)}}}
}

// PutOp writes a key.
func PutOp(key string, value []byte, opts ...PutOption) Op {
	put := &api.PutOp{Key: []byte(key), Value: value}
	for _, o := range opts {
		o(put)
	}
	return Op{&api.Op{Op: &api.Op_Put{Put: put}}}
}

// DeleteOp deletes a range of keys. If prev is true, the result includes the deleted keys.
func DeleteOp(keys KeyRange, prev bool) Op {
	return Op{&api.Op{Op: &api.Op_Delete{Delete: &api.DeleteOp{Key: []byte(keys.Key), RangeEnd: []byte(keys.End), Prev: prev}}}}
}

// TxnOp nests a transaction.
func TxnOp(t Txn) Op { return Op{&api.Op{Op: &api.Op_Txn{Txn: t.request()}}} }

// TxnResult reports which branch ran, and the result of each of its operations.
type TxnResult struct {
	Succeeded bool // all comparisons succeeded
	Results   []OpResult
	Revision  uint64
}

// OpResult is the result of one operation: exactly one field is set.
type OpResult struct {
	Range  *RangeResult
	Put    *PutResult
	Delete *DeleteResult
	Txn    *TxnResult
}

// Txn runs a transaction. If the connection breaks before the response arrives, it returns ErrUnknownOutcome and
// does not retry. For exactly-once transactions, use [Session.Txn].
func (c *Client) Txn(ctx context.Context, t Txn) (TxnResult, error) { return c.txn(ctx, "txn", "", t) }

func (c *Client) txn(ctx context.Context, op, name string, t Txn) (TxnResult, error) {
	req := c.sessions.buildTxnRequest(t)
	req.Cell = c.cfg.Cell
	resp, err := c.calls.do(ctx, op, name, &api.Request{Op: &api.Request_Txn{Txn: req}}, nonIdempotent)
	if err != nil {
		return TxnResult{}, err
	}
	return txnResultOf(resp.GetTxn()), nil
}

// buildTxnRequest builds the request for a transaction, and adjusts its LockHeld comparisons for cached locks; see
// rewriteLockComparesLocked.
func (c *sessionTable) buildTxnRequest(t Txn) *api.TxnRequest {
	req := t.request()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rewriteLockComparesLocked(req)
}

func (t Txn) request() *api.TxnRequest {
	req := &api.TxnRequest{}
	for _, c := range t.If {
		req.Compares = append(req.Compares, c.wire)
	}
	for _, o := range t.Then {
		req.Success = append(req.Success, o.wire)
	}
	for _, o := range t.Else {
		req.Failure = append(req.Failure, o.wire)
	}
	return req
}

func txnResultOf(r *api.TxnResponse) TxnResult {
	out := TxnResult{Succeeded: r.GetSucceeded(), Revision: r.GetRevision(), Results: make([]OpResult, 0, len(r.GetResults()))}
	for _, x := range r.GetResults() {
		var res OpResult
		switch {
		case x.GetRange() != nil:
			v := rangeResultOf(x.GetRange())
			res.Range = &v
		case x.GetPut() != nil:
			res.Put = &PutResult{Revision: out.Revision, Prev: keyValuePtr(x.GetPut().GetPrev())}
		case x.GetDelete() != nil:
			v := DeleteResult{Revision: out.Revision, Deleted: x.GetDelete().GetDeleted()}
			for _, kv := range x.GetDelete().GetPrevs() {
				v.Prevs = append(v.Prevs, keyValueOf(kv))
			}
			res.Delete = &v
		case x.GetTxn() != nil:
			v := txnResultOf(x.GetTxn())
			res.Txn = &v
		}
		out.Results = append(out.Results, res)
	}
	return out
}

// Txn runs a transaction exactly once, and retries safely if the response is lost. If ctx is done first, the
// transaction is not canceled, and its outcome is unknown.
func (s *Session) Txn(ctx context.Context, t Txn) (TxnResult, error) { return s.txn(ctx, "txn", "", t) }

// txn implements Txn. op and name appear in errors.
func (s *Session) txn(ctx context.Context, op, name string, t Txn) (TxnResult, error) {
	req := s.table.buildTxnRequest(t)
	resp, err := s.runCommand(ctx, op, argcheck.TruncateName(name), s.checkLocked, func(seq, acked uint64) *api.Request {
		req.Cell, req.Session, req.Sequence, req.Acked = s.table.cfg.Cell, uint64(s.id), seq, acked
		return &api.Request{Op: &api.Request_Txn{Txn: req}}
	}, nil)
	return txnResultOf(resp.GetTxn()), err
}

// Condition is the condition of CompareAndSwap and CompareAndDelete. Create one with [IfAbsent], [IfVersion],
// [IfModRevision] or [IfValue].
type Condition struct{ compare func(key string) Compare }

// IfAbsent succeeds if the key does not exist.
func IfAbsent() Condition { return IfVersion(0) }

// IfVersion succeeds if the key has version n. A missing key has version 0.
func IfVersion(n uint64) Condition {
	return Condition{func(key string) Compare { return VersionIs(key, Equal, n) }}
}

// IfModRevision succeeds if the key was last modified at rev. A missing key has mod revision 0.
func IfModRevision(rev uint64) Condition {
	return Condition{func(key string) Compare { return ModRevisionIs(key, Equal, rev) }}
}

// IfValue succeeds if the key has the given value. It always fails for a missing key.
func IfValue(value []byte) Condition {
	return Condition{func(key string) Compare { return ValueIs(key, Equal, value) }}
}

// Swap is the outcome of a CompareAndSwap or CompareAndDelete.
type Swap struct {
	Done     bool      // the condition succeeded, and the key was written or deleted
	Revision uint64    // the cluster's revision after the call
	Now      *KeyValue // if not Done, the current key; nil if it does not exist
}

// CompareAndSwap atomically writes a key if the condition succeeds. A failed condition is not an error: the Swap
// then contains the current key. ErrUnknownOutcome means the same as for Put.
func (c *Client) CompareAndSwap(ctx context.Context, key string, is Condition, value []byte, opts ...PutOption) (Swap, error) {
	return swapOf(c.txn(ctx, "compare and swap", key, is.txnOrRead(key, PutOp(key, value, opts...))))
}

// CompareAndDelete is like CompareAndSwap, but deletes the key.
func (c *Client) CompareAndDelete(ctx context.Context, key string, is Condition) (Swap, error) {
	return swapOf(c.txn(ctx, "compare and delete", key, is.txnOrRead(key, DeleteOp(One(key), false))))
}

// CompareAndSwap is like [Client.CompareAndSwap], but runs exactly once; see [Session.Txn].
func (s *Session) CompareAndSwap(ctx context.Context, key string, is Condition, value []byte, opts ...PutOption) (Swap, error) {
	return swapOf(s.txn(ctx, "compare and swap", key, is.txnOrRead(key, PutOp(key, value, opts...))))
}

// CompareAndDelete is like [Client.CompareAndDelete], but runs exactly once; see [Session.Txn].
func (s *Session) CompareAndDelete(ctx context.Context, key string, is Condition) (Swap, error) {
	return swapOf(s.txn(ctx, "compare and delete", key, is.txnOrRead(key, DeleteOp(One(key), false))))
}

// txnOrRead returns a transaction that runs op if the condition succeeds, and otherwise reads the key.
func (is Condition) txnOrRead(key string, op Op) Txn {
	return Txn{If: []Compare{is.compare(key)}, Then: []Op{op}, Else: []Op{RangeOp(One(key))}}
}

func swapOf(r TxnResult, err error) (Swap, error) {
	if err != nil {
		return Swap{}, err
	}
	out := Swap{Done: r.Succeeded, Revision: r.Revision}
	if !out.Done && len(r.Results) == 1 && r.Results[0].Range != nil && len(r.Results[0].Range.KVs) == 1 {
		out.Now = &r.Results[0].Range.KVs[0]
	}
	return out, nil
}

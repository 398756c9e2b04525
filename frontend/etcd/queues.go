package etcd

import (
	"bytes"
	"cmp"
	"context"
	"hash/crc32"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/frontend"
	"github.com/conch-lock/conch/frontend/etcd/queue"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// queueServer implements etcd's Lock and Election services.
//
// Both use the same queue of keys as etcd's client-side recipes: each waiter creates the key NAME/LEASE, and the oldest key
// holds the lock or leads. So users of the services and of the recipes exclude each other, and a returned key can be used in a
// transaction.
type queueServer struct{ *server }

// queueEntry is the key of one waiter or holder in a lock or election queue.
type queueEntry struct {
	prefix         []byte // common prefix of all keys in the queue
	key            []byte
	lease          int64
	createRevision uint64
}

// enqueuedEntry is a queue entry as one Lock or Campaign call has written or found it.
type enqueuedEntry struct {
	queueEntry
	modRevision uint64
	isNew       bool // the call has created the entry
	hasWaited   bool // the call has seen a predecessor
}

// grantedWrites caches the mod revisions of the entries that this node has returned to their callers. No cleanup is pending for such
// a revision, so a holder's repeated call need not write its key, as in etcd. A collision costs only that write.
type grantedWrites [4096]atomic.Uint64

func (g *grantedWrites) slotFor(key []byte) *atomic.Uint64 {
	return &g[crc32.ChecksumIEEE(key)%uint32(len(g))]
}

const (
	// defaultLeaseTTL is the TTL, in seconds, of the lease that is created for a caller that passes no lease. Nobody renews that
	// lease.
	defaultLeaseTTL = 60
	// enqueueTimeout limits the write that adds a caller to a queue.
	enqueueTimeout = 10 * time.Second
	// dequeueTimeout limits the write that removes the entry of a failed call from a queue.
	dequeueTimeout = 10 * time.Second
)

// acquire blocks until the lease is first in a queue. It returns the lease's entry, and a revision at which the entry was first.
//
// A caller without a lease gets a new lease, which is revoked if the call fails.
func (q *queueServer) acquire(ctx context.Context, name []byte, lease int64, value []byte, keepValue bool) (*queueEntry, uint64, error) {
	if lease != 0 {
		return q.acquireWithLease(ctx, name, lease, value, keepValue)
	}
	client := q.client(ctx)
	session, e := client.OpenSession(ctx, &api.OpenSessionRequest{TtlMs: defaultLeaseTTL*millisPerSecond + leaseSlackMillis, Lease: true})
	if e != nil {
		return nil, 0, q.errorForCaller(ctx, e)
	}
	p, revision, err := q.acquireWithLease(ctx, name, int64(session), value, keepValue)
	if err != nil {
		_ = client.CloseSession(ctx, session)
	}
	return p, revision, err
}

// acquireWithLease implements acquire for an existing lease.
//
// If the client cancels or the wait fails, the entry is deleted, unless the lease already held the lock. If the node shuts down, the
// entry is kept, because the client retries on another node.
func (q *queueServer) acquireWithLease(
	ctx context.Context, name []byte, lease int64, value []byte, keepValue bool,
) (*queueEntry, uint64, error) {
	p, err := q.enqueue(ctx, name, lease, value, keepValue)
	if err != nil {
		return nil, 0, err
	}
	revision, err := q.waitUntilFirst(ctx, p)
	if ctx.Err() != nil {
		q.abandonEntry(ctx, p)
		return nil, 0, status.FromContextError(ctx.Err()).Err()
	}
	if err != nil {
		if q.stopping.Err() == nil { // Without a leader, the deletion would delay the error.
			q.lifecycle.Go(func(context.Context) { q.abandonEntry(ctx, p) })
		}
		return nil, 0, err
	}
	q.grantedWrites.slotFor(p.key).Store(p.modRevision)
	return &p.queueEntry, revision, nil
}

// enqueue writes the lease's key. If the lease is already queued, its key keeps its position, and with keepValue also its value.
//
// An existing key is written if its value differs, or if an earlier call may still be cancelled. The write keeps
// [queueServer.abandonEntry] from deleting the key for that call.
func (q *queueServer) enqueue(ctx context.Context, name []byte, lease int64, value []byte, keepValue bool) (*enqueuedEntry, error) {
	prefix := append(bytes.Clone(name), '/')
	key := []byte(locks.EtcdLockKey(string(name), sessions.ID(lease)))
	p := &enqueuedEntry{prefix: prefix, key: key, lease: lease}
	// Wait for the outcome even if the caller disconnects, so that acquire can delete the key. An abandoned key would
	// block other waiters.
	detached, cancel := context.WithTimeout(context.WithoutCancel(ctx), enqueueTimeout)
	defer cancel()
	for ctx.Err() == nil {
		p.isNew = p.createRevision == 0
		write := p.putOp(value)
		if keepValue && !p.isNew {
			write = p.touchOp()
		}
		t, err := callCell[*api.TxnResponse](detached, q.server, &api.TxnRequest{
			Compares: []*api.Compare{{Target: api.Compare_CREATE, Key: key, Number: p.createRevision}},
			Success:  []*api.Op{write},
			Failure:  []*api.Op{frontend.Get(api.Space_KEYS, string(key))},
		})
		if err != nil {
			return nil, err
		}
		if t.GetSucceeded() {
			p.createRevision, p.modRevision = cmp.Or(p.createRevision, t.GetRevision()), t.GetRevision()
			return p, nil
		}
		found := frontend.FirstRecord(t.GetResults()[0].GetRange())
		p.createRevision, p.modRevision, p.isNew = found.GetCreateRevision(), found.GetModRevision(), false
		granted := found != nil && p.modRevision == q.grantedWrites.slotFor(key).Load()
		if granted && (keepValue || bytes.Equal(found.GetValue(), value)) {
			return p, nil
		}
	}
	return nil, status.FromContextError(ctx.Err()).Err()
}

func (p *queueEntry) putOp(value []byte) *api.Op {
	return &api.Op{Op: &api.Op_Put{Put: &api.PutOp{Key: p.key, Value: value, Session: uint64(p.lease)}}}
}

// touchOp returns the operation that gives an existing entry a new mod revision.
func (p *queueEntry) touchOp() *api.Op {
	return &api.Op{Op: &api.Op_Put{Put: &api.PutOp{Key: p.key, KeepValue: true, Session: uint64(p.lease)}}}
}

// predecessorQuery returns the request that reads the entry's predecessor from this node's state. The node has applied the entry,
// and no older key can appear later.
//
// The read scans the whole queue, so it is not part of the transaction in enqueue, which every node applies.
func (p *queueEntry) predecessorQuery() *api.RangeRequest {
	return &api.RangeRequest{
		Key: p.prefix, RangeEnd: []byte(store.PrefixEnd(string(p.prefix))), Limit: 1,
		Order: api.Order_ORDER_CREATE, Descending: true, MaxCreateRevision: p.createRevision - 1, Serializable: true,
	}
}

// waitUntilFirst blocks until the entry is first in its queue, and returns the revision at which that was seen.
func (q *queueServer) waitUntilFirst(call context.Context, p *enqueuedEntry) (uint64, error) {
	ctx, end := q.streamContext(call)
	defer end()
	for {
		before, err := callCell[*api.RangeResponse](ctx, q.server, p.predecessorQuery())
		if err == nil && len(before.GetKvs()) == 0 {
			return q.confirmEntry(ctx, p)
		}
		if err == nil {
			p.hasWaited = true
			err = q.waitForDelete(ctx, before.GetKvs()[0].GetKey(), before.GetRevision())
		}
		if err != nil {
			return 0, err
		}
	}
}

// confirmEntry verifies that the first entry of a queue still exists, because its lease may have expired. It returns a revision at
// which the entry existed.
func (q *queueServer) confirmEntry(ctx context.Context, p *enqueuedEntry) (uint64, error) {
	// Only an entry that has just been created is read locally. This node may fall behind during a wait.
	r, err := callCell[*api.RangeResponse](ctx, q.server, &api.RangeRequest{Key: p.key, Serializable: p.isNew && !p.hasWaited})
	if err != nil {
		return 0, err
	}
	mine := frontend.FirstRecord(r)
	if mine.GetCreateRevision() != p.createRevision {
		return 0, rpctypes.ErrGRPCLeaseNotFound
	}
	if mine.GetModRevision() == p.modRevision {
		return r.GetRevision(), nil
	}
	// Another call with this lease has written the key, and could delete it after this call has succeeded. A further write prevents
	// that. p.modRevision stays the same, because this call must not delete the other call's lock either.
	t, err := q.runIfEntryExists(ctx, &p.queueEntry, p.touchOp())
	if err == nil && !t.GetSucceeded() {
		return 0, rpctypes.ErrGRPCLeaseNotFound
	}
	return t.GetRevision(), err
}

// waitForDelete blocks until a key that existed at revision is deleted.
func (q *queueServer) waitForDelete(ctx context.Context, key []byte, revision uint64) error {
	return q.watchEvents(ctx, &api.WatchRequest{Key: key, FromRevision: revision + 1, NoPut: true},
		func([]*api.WatchEvent, uint64) (bool, error) {
			return true, nil
		})
}

// watchEvents starts a watch and passes its events to each, until each returns true or an error.
func (q *queueServer) watchEvents(
	ctx context.Context, w *api.WatchRequest, each func(list []*api.WatchEvent, revision uint64) (enough bool, err error),
) error {
	inner := q.local.Stream(callerOf(ctx))
	defer inner.Close()
	if err := inner.Send(ctx, &api.Request{Id: 1, Op: &api.Request_Watch{Watch: w}}); err != nil {
		return err
	}
	for {
		list, e := inner.Receive(ctx)
		if cause := context.Cause(ctx); cause != nil {
			return status.Convert(cause).Err()
		}
		if e != nil {
			return status.Error(codes.Unavailable, "conch: "+e.GetMessage())
		}
		for _, r := range list {
			if r.GetId() == 0 {
				continue
			}
			if r.GetError() != nil {
				return q.errorForCaller(ctx, r.GetError())
			}
			if resp := r.GetWatch(); len(resp.GetEvents()) > 0 {
				if enough, err := each(resp.GetEvents(), resp.GetRevision()); enough || err != nil {
					return err
				}
			}
		}
	}
}

// abandonEntry deletes the queue entry of a call that has failed, even if ctx is cancelled.
//
// The entry stays if it has been written again. The client has then retried with the same lease, possibly on another node, and may
// have been told that it holds the lock.
func (q *queueServer) abandonEntry(ctx context.Context, p *enqueuedEntry) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), dequeueTimeout)
	defer cancel()
	client := q.client(ctx).Detached()
	if !p.isNew && !p.hasWaited {
		before, e := frontend.DoIdempotent[*api.RangeResponse](ctx, client, p.predecessorQuery())
		if e != nil || len(before.GetKvs()) == 0 { // the lease may have held the lock before this call
			return
		}
	}
	_, e := frontend.DoIdempotent[*api.TxnResponse](ctx, client, &api.TxnRequest{
		Compares: []*api.Compare{frontend.Unchanged(string(p.key), p.modRevision)},
		Success:  []*api.Op{frontend.Delete(string(p.key), "")},
	})
	if e != nil {
		q.local.Log().Warn().Str("error", e.GetMessage()).Bytes("key", p.key).
			Msg("cannot remove a failed lock request from its queue: it stays until its lease expires")
	}
}

// deleteEntry deletes the key of a queue entry, and returns the resulting revision.
func (q *queueServer) deleteEntry(ctx context.Context, p *queueEntry) (uint64, error) {
	t, err := q.runIfEntryExists(ctx, p, &api.Op{Op: &api.Op_Delete{Delete: &api.DeleteOp{Key: p.key}}})
	return t.GetRevision(), err
}

// runIfEntryExists runs op in a transaction that succeeds only if the entry's key still has its original create revision.
func (q *queueServer) runIfEntryExists(ctx context.Context, p *queueEntry, op *api.Op) (*api.TxnResponse, error) {
	who := callerOf(ctx)
	who.Detached = op.GetDelete() != nil // a late delete cannot affect another holder, whereas a leftover key blocks the queue
	response, e := q.local.Do(ctx, who, &api.TxnRequest{
		Compares: []*api.Compare{{Target: api.Compare_CREATE, Key: p.key, Number: p.createRevision}},
		Success:  []*api.Op{op},
	})
	return convertResult[*api.TxnResponse](ctx, q.server, response, e)
}

func (q *queueServer) queueHeader(revision uint64) *queue.Header {
	h := q.header(revision)
	return &queue.Header{ClusterId: h.GetClusterId(), MemberId: h.GetMemberId(), Revision: h.GetRevision(), RaftTerm: h.GetRaftTerm()}
}

package etcd

import (
	"bytes"
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/etcd/queue"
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
	value          []byte // the key's value when enqueue created or found it
}

const (
	// defaultLeaseTTL is the TTL, in seconds, of the lease that is created for a caller that passes no lease. Nobody renews that
	// lease.
	defaultLeaseTTL = 60
	// enqueueTimeout limits the write that adds a caller to a queue.
	enqueueTimeout = 10 * time.Second
	// dequeueTimeout limits the write that removes a disconnected caller from a queue.
	dequeueTimeout = 10 * time.Second
)

// enqueue creates the lease's key in the queue, or returns the existing entry if the lease is already queued.
func (q *queueServer) enqueue(ctx context.Context, name []byte, lease int64, value []byte) (*queueEntry, error) {
	if lease == 0 {
		s, err := (&leaseServer{server: q.server}).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: defaultLeaseTTL})
		if err != nil {
			return nil, err
		}
		lease = s.GetID()
	}
	prefix := append(bytes.Clone(name), '/')
	p := &queueEntry{prefix: prefix, key: []byte(locks.EtcdLockKey(string(name), sessions.ID(lease))), lease: lease}
	// Wait for the outcome even if the caller disconnects, so that waitUntilFirst can delete the key. An abandoned key would
	// block other waiters.
	detached, cancel := context.WithTimeout(context.WithoutCancel(ctx), enqueueTimeout)
	defer cancel()
	t, err := callCell[*api.TxnResponse](detached, q.server, &api.TxnRequest{
		Compares: []*api.Compare{{Target: api.Compare_CREATE, Key: p.key}},
		Success:  []*api.Op{p.putOp(value)},
		Failure:  []*api.Op{{Op: &api.Op_Range{Range: &api.RangeRequest{Key: p.key}}}},
	})
	if err != nil {
		return nil, err
	}
	p.createRevision, p.value = t.GetRevision(), value
	if !t.GetSucceeded() {
		mine := t.GetResults()[0].GetRange().GetKvs()[0]
		p.createRevision, p.value = mine.GetCreateRevision(), mine.GetValue()
	}
	return p, nil
}

func (p *queueEntry) putOp(value []byte) *api.Op {
	return &api.Op{Op: &api.Op_Put{Put: &api.PutOp{Key: p.key, Value: value, Session: uint64(p.lease)}}}
}

// waitUntilFirst blocks until the entry is first in its queue, and returns the revision at which that was seen. If the client
// cancels, the entry is deleted. If the node shuts down, the entry is kept, because the client retries on another node.
func (q *queueServer) waitUntilFirst(call context.Context, p *queueEntry) (uint64, error) {
	ctx, end := q.streamContext(call)
	defer end()
	for {
		before, err := callCell[*api.RangeResponse](ctx, q.server, &api.RangeRequest{
			Key: p.prefix, RangeEnd: []byte(store.PrefixEnd(string(p.prefix))), Limit: 1,
			Order: api.Order_ORDER_CREATE, Descending: true, MaxCreateRevision: p.createRevision - 1,
		})
		if err == nil && len(before.GetKvs()) == 0 {
			return q.checkEntryExists(ctx, p)
		}
		if err == nil {
			err = q.waitForDelete(ctx, before.GetKvs()[0].GetKey(), before.GetRevision())
		}
		if err != nil {
			if call.Err() != nil {
				q.abandonEntry(call, p)
			}
			return 0, err
		}
	}
}

// checkEntryExists verifies that a queue entry still exists, because its lease may have expired during the wait. It returns the
// revision of the read.
func (q *queueServer) checkEntryExists(ctx context.Context, p *queueEntry) (uint64, error) {
	mine, err := callCell[*api.RangeResponse](ctx, q.server, &api.RangeRequest{Key: p.key})
	if err != nil {
		return 0, err
	}
	if len(mine.GetKvs()) == 0 || mine.GetKvs()[0].GetCreateRevision() != p.createRevision {
		return 0, rpctypes.ErrGRPCLeaseNotFound
	}
	return mine.GetRevision(), nil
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

// abandonEntry deletes the queue entry of a caller that has disconnected, even though ctx is cancelled.
func (q *queueServer) abandonEntry(ctx context.Context, p *queueEntry) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), dequeueTimeout)
	defer cancel()
	if _, err := q.deleteEntry(ctx, p); err != nil {
		q.local.Log().Warn().Err(err).Bytes("key", p.key).
			Msg("cannot remove a disconnected caller from its queue: it stays until its lease expires")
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

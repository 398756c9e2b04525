package etcd

import (
	"bytes"
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/frontend/etcd/queue"
)

// Election errors, with the same texts as in etcd.
var (
	errNotLeader   = status.Error(codes.Unknown, "election: not leader")
	errNoLeader    = status.Error(codes.Unknown, "election: no leader")
	errNoLeaderKey = status.Error(codes.Unknown, `"leader" field must be provided`)
)

// electionService returns the gRPC descriptor of etcd's Election service.
func electionService() *grpc.ServiceDesc {
	const name = "v3electionpb.Election"
	return &grpc.ServiceDesc{
		ServiceName: name, HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{
			unaryMethodDesc(name, "Campaign", (*queueServer).campaign), unaryMethodDesc(name, "Proclaim", (*queueServer).proclaim),
			unaryMethodDesc(name, "Leader", (*queueServer).leader), unaryMethodDesc(name, "Resign", (*queueServer).resign),
		},
		Streams: []grpc.StreamDesc{{StreamName: "Observe", ServerStreams: true, Handler: func(impl any, s grpc.ServerStream) error {
			r := &queue.LeaderRequest{}
			if err := s.RecvMsg(r); err != nil {
				return err
			}
			return impl.(*queueServer).observe(r, s)
		}}},
	}
}

// campaign blocks until the caller's lease wins the election.
func (q *queueServer) campaign(ctx context.Context, r *queue.CampaignRequest) (*queue.CampaignResponse, error) {
	p, revision, err := q.acquire(ctx, r.GetName(), r.GetLease(), r.GetValue(), false)
	if err != nil {
		return nil, err
	}
	return &queue.CampaignResponse{
		Header: q.queueHeader(revision),
		Leader: &queue.LeaderKey{Name: r.GetName(), Key: p.key, Rev: int64(p.createRevision), Lease: p.lease},
	}, nil
}

func (q *queueServer) setValue(ctx context.Context, p *queueEntry, value []byte) error {
	t, err := q.runIfEntryExists(ctx, p, p.putOp(value))
	if err == nil && !t.GetSucceeded() {
		err = errNotLeader
	}
	return err
}

func entryFromLeaderKey(k *queue.LeaderKey) (*queueEntry, error) {
	if k == nil {
		return nil, errNoLeaderKey
	}
	return &queueEntry{key: k.GetKey(), lease: k.GetLease(), createRevision: clampToUint(k.GetRev())}, nil
}

// proclaim changes the value of a leader.
func (q *queueServer) proclaim(ctx context.Context, r *queue.ProclaimRequest) (*queue.ProclaimResponse, error) {
	p, err := entryFromLeaderKey(r.GetLeader())
	if err == nil {
		err = q.setValue(ctx, p, r.GetValue())
	}
	if err != nil {
		return nil, err
	}
	return &queue.ProclaimResponse{Header: q.queueHeader(q.local.NodeStatus().Revision)}, nil
}

// resign gives up leadership by deleting the leader's key.
func (q *queueServer) resign(ctx context.Context, r *queue.ResignRequest) (*queue.ResignResponse, error) {
	p, err := entryFromLeaderKey(r.GetLeader())
	if err != nil {
		return nil, err
	}
	revision, err := q.deleteEntry(ctx, p)
	if err != nil {
		return nil, err
	}
	return &queue.ResignResponse{Header: q.queueHeader(revision)}, nil
}

// readLeaderKey returns the key of the election's leader, or nil if there is no leader, and the revision of the read.
func (q *queueServer) readLeaderKey(ctx context.Context, name []byte) (*api.KeyValue, uint64, error) {
	prefix := append(bytes.Clone(name), '/')
	r, err := callCell[*api.RangeResponse](ctx, q.server, &api.RangeRequest{
		Key: prefix, RangeEnd: []byte(store.PrefixEnd(string(prefix))), Limit: 1, Order: api.Order_ORDER_CREATE,
	})
	if err != nil || len(r.GetKvs()) == 0 {
		return nil, r.GetRevision(), err
	}
	return r.GetKvs()[0], r.GetRevision(), nil
}

// leader returns the leader of an election.
func (q *queueServer) leader(ctx context.Context, r *queue.LeaderRequest) (*queue.LeaderResponse, error) {
	kv, revision, err := q.readLeaderKey(ctx, r.GetName())
	if err == nil && kv == nil {
		err = errNoLeader
	}
	if err != nil {
		return nil, err
	}
	return q.leaderResponse(kv, revision), nil
}

func (q *queueServer) leaderResponse(kv *api.KeyValue, revision uint64) *queue.LeaderResponse {
	return &queue.LeaderResponse{Header: q.queueHeader(revision), Kv: &queue.KeyValue{
		Key: kv.GetKey(), Value: kv.GetValue(), Lease: int64(kv.GetSession()),
		CreateRevision: int64(kv.GetCreateRevision()), ModRevision: int64(kv.GetModRevision()), Version: int64(kv.GetVersion()),
	}}
}

// observe streams each new leader and each change of the leader's value, until the client cancels the call.
func (q *queueServer) observe(r *queue.LeaderRequest, s grpc.ServerStream) error {
	ctx, end := q.streamContext(s.Context())
	defer end()
	prefix := append(bytes.Clone(r.GetName()), '/')
	for {
		kv, revision, err := q.readLeaderKey(ctx, r.GetName())
		if err != nil {
			return err
		}
		if kv == nil { // there is no leader: wait for the first candidate
			w := &api.WatchRequest{
				Key:          prefix,
				RangeEnd:     []byte(store.PrefixEnd(string(prefix))),
				FromRevision: revision + 1,
				NoDelete:     true,
			}
			err = q.watchEvents(ctx, w, func([]*api.WatchEvent, uint64) (bool, error) { return true, nil })
			if err != nil {
				return err
			}
			continue
		}
		if err := s.SendMsg(q.leaderResponse(kv, revision)); err != nil {
			return err
		}
		w := &api.WatchRequest{Key: kv.GetKey(), FromRevision: revision + 1}
		err = q.watchEvents(ctx, w, func(list []*api.WatchEvent, revision uint64) (over bool, err error) {
			for _, e := range list {
				if e.GetDeleted() {
					return true, nil
				}
				if err := s.SendMsg(q.leaderResponse(e.GetKv(), revision)); err != nil {
					return true, err
				}
			}
			return false, nil
		})
		if err != nil {
			return err
		}
	}
}

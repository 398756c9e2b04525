package etcd

import (
	"context"

	"google.golang.org/grpc"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend/etcd/queue"
)

// lockService returns the gRPC descriptor of etcd's Lock service.
func lockService() *grpc.ServiceDesc {
	const name = "v3lockpb.Lock"
	return &grpc.ServiceDesc{ServiceName: name, HandlerType: (*any)(nil), Methods: []grpc.MethodDesc{
		unaryMethodDesc(name, "Lock", (*queueServer).lock), unaryMethodDesc(name, "Unlock", (*queueServer).unlock),
	}}
}

// unaryMethodDesc returns the gRPC descriptor of a unary method of the Lock or Election service, which have no generated server
// code here.
func unaryMethodDesc[Q, A any](service, name string, call func(q *queueServer, ctx context.Context, r *Q) (*A, error)) grpc.MethodDesc {
	return grpc.MethodDesc{
		MethodName: name,
		Handler: func(impl any, ctx context.Context, receive func(any) error, wrap grpc.UnaryServerInterceptor) (any, error) {
			r := new(Q)
			if err := receive(r); err != nil {
				return nil, err
			}
			info := &grpc.UnaryServerInfo{Server: impl, FullMethod: "/" + service + "/" + name}
			return wrap(ctx, r, info, func(ctx context.Context, r any) (any, error) { return call(impl.(*queueServer), ctx, r.(*Q)) })
		},
	}
}

// lock blocks until the caller's lease holds the lock. The key in the response exists for as long as the lock is held.
func (q *queueServer) lock(ctx context.Context, r *queue.LockRequest) (*queue.LockResponse, error) {
	p, revision, err := q.acquire(ctx, r.GetName(), r.GetLease(), nil, true)
	if err != nil {
		return nil, err
	}
	return &queue.LockResponse{Header: q.queueHeader(revision), Key: p.key}, nil
}

// unlock deletes the key of a lock.
func (q *queueServer) unlock(ctx context.Context, r *queue.UnlockRequest) (*queue.UnlockResponse, error) {
	t, err := callCell[*api.TxnResponse](ctx, q.server, &api.TxnRequest{
		Success: []*api.Op{{Op: &api.Op_Delete{Delete: &api.DeleteOp{Key: r.GetKey()}}}},
	})
	if err != nil {
		return nil, err
	}
	return &queue.UnlockResponse{Header: q.queueHeader(t.GetRevision())}, nil
}

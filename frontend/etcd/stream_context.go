package etcd

import (
	"context"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// streamContext returns the context for a streaming call. The context also ends when the node shuts down, or when the client
// requires a leader and the node has had none for a while. [context.Cause] then returns the error for the client. The caller
// must call end.
func (n *server) streamContext(call context.Context) (ctx context.Context, end func()) {
	ctx, cancel := context.WithCancelCause(call)
	undo := []func() bool{context.AfterFunc(n.lifecycle.Stopping(), func() { cancel(rpctypes.ErrGRPCStopped) })}
	if requiresLeader(call) {
		undo = append(undo, context.AfterFunc(n.leaderWatcher.Lost(), func() { cancel(rpctypes.ErrGRPCNoLeader) }))
	}
	return ctx, func() {
		for _, f := range undo {
			f()
		}
		cancel(nil)
	}
}

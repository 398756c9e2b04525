package etcd

import (
	"context"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// A node without a leader for leaderPatience ends the streams of clients that want one, so
// that they go to another node. Most changes of the leader take less.
const (
	leaderPatience = 3 * time.Second
	leaderLook     = 250 * time.Millisecond
)

// leadership ends contexts when the node has had no leader for a while.
type leadership struct {
	node *node
	now  atomic.Pointer[reign]
}

// reign is a context that lasts until then.
type reign struct {
	context.Context
	end context.CancelFunc
}

func newLeadership(n *node) *leadership {
	l := &leadership{node: n}
	l.begin()
	return l
}

func (l *leadership) begin() {
	r := &reign{}
	r.Context, r.end = context.WithCancel(context.Background())
	l.now.Store(r)
}

// watch looks for a leader until the node stops.
func (l *leadership) watch() {
	ticker := time.NewTicker(leaderLook)
	defer ticker.Stop()
	defer func() { l.now.Load().end() }()
	seen := time.Now()
	for {
		select {
		case now := <-ticker.C:
			if at := l.node.local.Place(); at.Leader != 0 && !at.Stale {
				seen = now
			} else if at.Stale || now.Sub(seen) >= leaderPatience {
				old := l.now.Load()
				l.begin()
				old.end()
				seen = now
			}
		case <-l.node.stopping.Done():
			return
		}
	}
}

// during returns the context of a stream. It also ends when the node stops, and, if the
// client wants a leader, when the node has had none for a while. [context.Cause] is then the
// error for the client. The caller must call end.
func (n *node) during(call context.Context) (ctx context.Context, end func()) {
	ctx, cancel := context.WithCancelCause(call)
	undo := []func() bool{context.AfterFunc(n.stopping, func() { cancel(rpctypes.ErrGRPCStopped) })}
	if wantsLeader(call) {
		undo = append(undo, context.AfterFunc(n.leadership.now.Load(), func() { cancel(rpctypes.ErrGRPCNoLeader) }))
	}
	return ctx, func() {
		for _, f := range undo {
			f()
		}
		cancel(nil)
	}
}

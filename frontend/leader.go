package frontend

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/internal/sleep"
)

const (
	// leaderTimeout is how long a node without a leader keeps its clients. Most elections take less time.
	leaderTimeout      = 3 * time.Second
	leaderPollInterval = 100 * time.Millisecond
)

// LeaderWatcher tells a frontend when its clients should move to another node: this node is stale, or has had no leader for 3 s.
type LeaderWatcher struct {
	next atomic.Pointer[context.Context] // ends at the next poll that finds the leader lost
	lost atomic.Bool
}

// WatchLeader watches the leader of local's cell until the node stops.
func WatchLeader(lifecycle *Lifecycle, local *coordinator.Local) *LeaderWatcher {
	return watchLeader(lifecycle, local.NodeStatus)
}

func watchLeader(lifecycle *Lifecycle, status func() coordinator.NodeStatus) *LeaderWatcher {
	w := &LeaderWatcher{}
	notify := w.arm()
	lifecycle.Go(func(ctx context.Context) {
		for seen := time.Now(); sleep.For(ctx, leaderPollInterval); {
			s := status()
			if s.Leader != 0 {
				seen = time.Now()
			}
			lost := s.Stale || time.Since(seen) >= leaderTimeout
			w.lost.Store(lost)
			if lost {
				previous := notify
				notify = w.arm()
				previous()
			}
		}
	})
	return w
}

// arm replaces the context that Lost returns, and returns the function that ends the new context.
func (w *LeaderWatcher) arm() context.CancelFunc {
	ctx, cancel := context.WithCancel(context.Background())
	w.next.Store(&ctx)
	return cancel
}

// Lost returns a context that ends when the leader is lost. If the leader is lost already, the context ends within 100 ms.
func (w *LeaderWatcher) Lost() context.Context { return *w.next.Load() }

// IsLost reports whether the leader is lost now.
func (w *LeaderWatcher) IsLost() bool { return w.lost.Load() }

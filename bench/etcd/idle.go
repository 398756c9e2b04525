package etcd

import (
	"context"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conch-lock/conch/bench/system"
)

// idleLeases is a set of leases that only receive keep-alives.
type idleLeases struct {
	connections []*clientv3.Client
	leases      []clientv3.LeaseID
	stop        context.CancelFunc
}

// Idle grants leases, and lets the client library keep the leases alive. Each client gets a single endpoint, so that the
// client opens a single connection.
func (s *System) Idle(ctx context.Context, endpoints []string, recipe, sessions int, ttl time.Duration) (system.Sessions, error) {
	shared, err := openConnections(ctx, recipe, sessions, func(i int) []string { return endpoints[i%len(endpoints) : i%len(endpoints)+1] })
	if err != nil {
		return nil, err
	}
	alive, stop := context.WithCancel(context.Background()) // Close cancels this context.
	h := &idleLeases{connections: shared, leases: make([]clientv3.LeaseID, sessions), stop: stop}
	err = system.Parallel(ctx, sessions, maxConcurrency, func(ctx context.Context, i int) error {
		c := shared[i%len(shared)]
		lease, err := c.Grant(ctx, int64(ttl/time.Second))
		if err != nil {
			return err
		}
		h.leases[i] = lease.ID
		answers, err := c.KeepAlive(alive, lease.ID)
		if err != nil {
			return err
		}
		go func() { // The goroutine ends when alive is cancelled or the lease ends.
			for range answers {
			}
		}()
		return nil
	})
	if err != nil {
		h.Close()
		return nil, err
	}
	return h, nil
}

// Lost counts the leases that no longer exist in the cluster.
func (h *idleLeases) Lost(ctx context.Context) (int, error) {
	r, err := h.connections[0].Leases(ctx)
	if err != nil {
		return 0, fmt.Errorf("etcd: list the leases: %w", err)
	}
	known := make(map[clientv3.LeaseID]bool)
	for _, l := range r.Leases {
		known[l.ID] = true
	}
	lost := 0
	for _, id := range h.leases {
		if !known[id] {
			lost++
		}
	}
	return lost, nil
}

// Close closes the connections, and lets the leases expire.
func (h *idleLeases) Close() {
	h.stop()
	closeConnections(h.connections)
}

package sdk

import (
	"context"
	"errors"
	"time"

	"github.com/conch-lock/conch/internal/failover"
	"github.com/conch-lock/conch/sdk/internal/link"
)

const (
	// busyBalancerDelay is how long a client waits before extra connection attempts after a crash, when the other nodes respond slowly.
	busyBalancerDelay = 2 * time.Second
	// urgentBalancerDelay applies once half of a session's TTL is used up.
	urgentBalancerDelay = 200 * time.Millisecond
	// A node with 1,000 clients asks for crowdedSpread. When such a node fails, its clients slow the other nodes down, and extra
	// connections would overload those nodes. So for crowdedTime, the client makes no extra attempt while a node has accepted one.
	crowdedSpread = 500 * time.Millisecond
	crowdedTime   = time.Minute
)

// mayUseBalancer reports whether the client has a single endpoint, where each connection may reach any node.
func (d *dialer) mayUseBalancer() bool { return len(d.cfg.Endpoints) == 1 }

// balancer says when a load balancer gets extra connection attempts. They begin early if a session runs out of time.
func (d *dialer) balancer() failover.Balancer {
	b := failover.PossibleBalancer(d.cfg.Endpoints)
	b.AcceptDegraded = d.reconnecting // During an election, no node has a leader, and many clients reconnect.
	b.Final = func(err error) bool { return d.backingOff || isRejection(err) }
	if d.reconnecting && !d.timedOut {
		b.Delay = busyBalancerDelay
	}
	if d.cfg.Now() < d.crowdedUntil {
		b.Paused = func() bool { return d.accepted.Load() > 0 }
		return b
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if slack := d.listener.reconnectSlackLocked(d.cfg.Now()); d.reconnecting && slack != 0 { // It is 0 without a session.
		b.Delay = min(b.Delay, max(slack, urgentBalancerDelay))
	}
	return b
}

// countAccepted counts a connection that the load balancer has accepted, until the returned function is called.
func (d *dialer) countAccepted(endpoint string) (done func()) {
	if endpoint != d.cfg.Endpoints[0] {
		return func() {}
	}
	d.accepted.Add(1)
	return func() { d.accepted.Add(-1) }
}

// isRejection reports whether a connection attempt has failed for a reason that more attempts would not remove, or would worsen.
func isRejection(err error) bool {
	return errors.Is(err, ErrUnauthenticated) || errors.As(err, new(*credentialError)) || codeOf(err) == CodeOverloaded
}

// openAvoidingLastNode is like open, but accepts the node that failed last only if that node has a quorum. A node that is cut off
// closes its connections, and a load balancer can lead straight back to it.
func (d *dialer) openAvoidingLastNode(ctx context.Context, target failover.Target) (*link.Link, error) {
	l, err := d.open(ctx, target)
	if err != nil || l.Node != d.lastNode {
		return l, err
	}
	return d.awaitQuorum(ctx, l)
}

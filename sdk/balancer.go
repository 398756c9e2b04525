package sdk

import (
	"context"
	"errors"
	"time"

	"github.com/conch-lock/conch/internal/failover"
	"github.com/conch-lock/conch/sdk/internal/link"
)

// busyBalancerDelay is how long a client waits before extra connection attempts after a crash, when the other nodes respond slowly.
const busyBalancerDelay = 2 * time.Second

// mayUseBalancer reports whether the client has a single endpoint, where each connection may reach any node.
func (d *dialer) mayUseBalancer() bool { return len(d.cfg.Endpoints) == 1 }

// balancer says when a load balancer gets extra connection attempts. They begin soonest if half of a session's TTL is used up.
func (d *dialer) balancer() failover.Balancer {
	b := failover.PossibleBalancer(d.cfg.Endpoints)
	b.AcceptDegraded = d.reconnecting // During an election, no node has a leader, and many clients reconnect.
	b.Final = func(err error) bool { return d.backingOff || isRejection(err) }
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case !d.reconnecting:
	case d.listener.reconnectSlackLocked(d.cfg.Now()) < 0:
		b.Delay = urgentDialPass
	case !d.timedOut:
		b.Delay = busyBalancerDelay
	}
	return b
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
	if err := l.AwaitQuorum(ctx); err != nil {
		return nil, err
	}
	return l, nil
}

package conformance

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/conch-lock/conch/frontend/frontendtest"
	"github.com/conch-lock/conch/testkit/memdisk"
	"github.com/conch-lock/conch/testkit/tier"
)

// slowDownDisks makes a write take longer than a linearizable read, so that a read can overtake an earlier write.
func (c distantCluster) slowDownDisks() {
	for _, cfg := range c.configs {
		cfg.FS.(*memdisk.Disk).SetHook(func(op memdisk.Op) error {
			if op.Kind == memdisk.OpSync {
				time.Sleep(peerRoundTrip)
			}
			return nil
		})
	}
}

// cancelAtEachStep calls attempt with ever later cancellations, first at the leader and then at a follower, until the attempt's
// request is no longer cancelled. Each attempt gets a new lock name.
func (c distantCluster) cancelAtEachStep(t *testing.T, attempt func(n *frontendtest.Node, name string, after time.Duration) error) {
	const (
		first = time.Millisecond // so that a cancellation never coincides with a response
		step  = peerRoundTrip / 3
	)
	for _, n := range []*frontendtest.Node{c.leader, c.follower} {
		for after := first; ; after += step {
			err := attempt(n, fmt.Sprint(n.Name(), "-at-", after), after)
			if err == nil && after > first {
				break
			}
			if !errors.Is(err, errClosed) || after > 2*settleTime {
				t.Fatalf("the request that was cancelled after %v returned %v, want an early cancellation or a later success", after, err)
			}
		}
	}
}

// disconnectDuring runs a request, and closes the connection after a delay or after the response.
func disconnectDuring(wire *conn, after time.Duration, request func() error) error {
	disconnect := func() { _ = wire.Close() }
	defer disconnect()
	defer time.AfterFunc(after, disconnect).Stop()
	return request()
}

// etcd removes the key of a cancelled call, and a Terraform lock would stay for weeks, so these APIs must leave no lock. Redis,
// ZooKeeper and Consul acquire with one atomic write, which a disconnect does not undo. These APIs may leave a lock, but only an
// ordinary one: it expires by its TTL, and a Consul key names its session.
func TestCancelledAcquireLeavesNoMoreThanInOriginalSystem(t *testing.T) {
	tier.Require(t, tier.CI, "it cancels hundreds of requests")
	onDistantClusters(t, protocolsWithElection(), func(t *testing.T, p protocol, nodes distantCluster) {
		expires := p.name == "redis" || p.name == "zookeeper" || p.name == "http"
		if !expires {
			nodes.slowDownDisks()
		}
		cancelled := map[string]client{}
		nodes.cancelAtEachStep(t, func(n *frontendtest.Node, name string, after time.Duration) error {
			c, wire := p.openClient(t, n.ClientAddress())
			if z, ok := c.(*zooKeeperClient); ok {
				z.short = true
			}
			requireNoError(t, "connect", c.connect())
			err := disconnectDuring(wire, after, func() error {
				_, err := c.lock(name, expires)
				return err
			})
			if err != nil {
				cancelled[name] = c
			}
			time.Sleep(2 * peerRoundTrip)
			return err
		})
		time.Sleep(10 * time.Second) // longer than the short TTLs
		for name, c := range cancelled {
			if !p.isHeld(nodes.leader, name) {
				continue
			}
			owner, ok := c.(*consulClient)
			if !ok {
				t.Errorf("the lock %s is held, want it free", name)
				continue
			}
			_, wire := p.connectClient(t, nodes.leader.ClientAddress())
			var entries [1]struct{ Session string }
			if err := wire.callHTTP("GET", "/v1/kv/"+name, "", &entries); entries[0].Session != owner.session {
				t.Errorf("the held key %s names the session %q (error: %v), want %q", name, entries[0].Session, err, owner.session)
			}
		}
	})
}

func TestEtcdWaiterThatCancelsDuringHandoverLeavesNoLock(t *testing.T) {
	onDistantClusters(t, etcdProtocols(), func(t *testing.T, p protocol, nodes distantCluster) {
		nodes.cancelAtEachStep(t, func(n *frontendtest.Node, name string, after time.Duration) error {
			holder, _ := p.connectClient(t, nodes.leader.ClientAddress())
			requireNoError(t, "lock", <-startLock(holder, name))
			waiter, wire := p.connectClient(t, n.ClientAddress())
			acquired := startLock(waiter, name)
			time.Sleep(settleTime)
			err := disconnectDuring(wire, after, func() error {
				requireNoError(t, "unlock", holder.unlock())
				return <-acquired
			})
			time.Sleep(settleTime)
			if held := p.isHeld(nodes.leader, name); held != (err == nil) {
				t.Errorf("the call for %s returned %v and held is %v, want the lock held only after a success", name, err, held)
			}
			return err
		})
	})
}

// cancelEtcdCall calls Lock or Campaign with the lease of owner on a new connection, and disconnects after a delay.
func cancelEtcdCall(t *testing.T, owner *etcdClient, n *frontendtest.Node, name string, after time.Duration) error {
	wire, err := dial(t, n.ClientAddress())
	requireNoError(t, "dial", err)
	c := *owner
	c.conn = wire
	return disconnectDuring(wire, after, func() error { return c.lockWithLease(name) })
}

func TestCancelledEtcdCallDoesNotUndoItsRetry(t *testing.T) {
	onDistantClusters(t, etcdProtocols(), func(t *testing.T, p protocol, nodes distantCluster) {
		c, _ := p.connectClient(t, nodes.leader.ClientAddress())
		requireNoError(t, "lock", <-startLock(c, "other")) // grants the lease
		owner := c.(*etcdClient)
		nodes.cancelAtEachStep(t, func(n *frontendtest.Node, name string, after time.Duration) error {
			err := cancelEtcdCall(t, owner, n, name, after)
			requireNoError(t, "the retry for "+name, owner.lockWithLease(name))
			time.Sleep(settleTime)
			if !p.isHeld(nodes.leader, name) {
				t.Errorf("the lock %s is free after a successful retry, want it held", name)
			}
			return err
		})
	})
}

func TestCancelledEtcdCallOfHolderKeepsLock(t *testing.T) {
	onDistantClusters(t, etcdProtocols(), func(t *testing.T, p protocol, nodes distantCluster) {
		holder, _ := p.connectClient(t, nodes.leader.ClientAddress())
		nodes.cancelAtEachStep(t, func(n *frontendtest.Node, name string, after time.Duration) error {
			requireNoError(t, "lock", <-startLock(holder, name))
			err := cancelEtcdCall(t, holder.(*etcdClient), n, name, after)
			time.Sleep(settleTime)
			if !p.isHeld(nodes.leader, name) {
				t.Errorf("the lock %s is free although its holder never released it, want it held", name)
			}
			return err
		})
	})
}

// The call that is cancelled writes the key last, as if the network had delayed it until after its retry.
func TestCancelledEtcdWaiterDoesNotUndoGrantOfEarlierCall(t *testing.T) {
	tier.Require(t, tier.CI, "it hands over dozens of locks")
	onDistantClusters(t, etcdProtocols(), func(t *testing.T, p protocol, nodes distantCluster) {
		holder, _ := p.connectClient(t, nodes.leader.ClientAddress())
		c, _ := p.connectClient(t, nodes.leader.ClientAddress())
		requireNoError(t, "lock", <-startLock(c, "other")) // grants the lease
		waiter := c.(*etcdClient)
		nodes.cancelAtEachStep(t, func(n *frontendtest.Node, name string, after time.Duration) error {
			requireNoError(t, "lock", <-startLock(holder, name))
			late := *waiter
			acquired, cancelled := make(chan error, 1), make(chan error, 1)
			go func() { acquired <- waiter.lockWithLease(name) }()
			time.Sleep(settleTime)
			go func() { cancelled <- cancelEtcdCall(t, &late, n, name, settleTime+after) }()
			time.Sleep(settleTime)
			requireNoError(t, "unlock", holder.unlock())
			err := <-acquired
			time.Sleep(settleTime)
			if held := p.isHeld(nodes.leader, name); held != (err == nil) {
				t.Errorf("the earlier call for %s returned %v and held is %v, want the lock held exactly after a success", name, err, held)
			}
			return <-cancelled
		})
	})
}

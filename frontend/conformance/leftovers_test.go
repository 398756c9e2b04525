package conformance

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend/frontendtest"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/testnet"
	"github.com/conch-lock/conch/testkit/tier"
)

// lockRequest is one way to request a lock in a protocol.
type lockRequest struct {
	name, protocol string
	// ownsSession is set if the client opens a session by a request of its own, which rightly outlasts the lock request.
	ownsSession bool
	// waits is set if the request waits for a held lock until the client disconnects.
	waits bool
	// isAtomic is set if the request is one write, which a disconnect does not undo.
	isAtomic bool
	send     func(c client, name string) error
}

var lockRequests = []lockRequest{
	{name: "etcd", protocol: "etcd", ownsSession: true, waits: true, send: func(c client, name string) error {
		return c.(*etcdClient).lockWithLease(name)
	}},
	{name: "etcd without a lease", protocol: "etcd", waits: true, send: func(c client, name string) error {
		c.(*etcdClient).lease = "0"
		return c.(*etcdClient).lockWithLease(name)
	}},
	{name: "zookeeper", protocol: "zookeeper", ownsSession: true, isAtomic: true, send: sendUsualLock},
	{name: "redis", protocol: "redis", isAtomic: true, send: sendUsualLock},
	{name: "consul", protocol: "consul", ownsSession: true, isAtomic: true, send: func(c client, name string) error {
		return c.(*consulClient).putKey(name + "?acquire=" + c.(*consulClient).session)
	}},
	{name: "terraform", protocol: "terraform", send: func(c client, name string) error {
		return c.(*terraformClient).callHTTP("LOCK", "/terraform/"+name, `{"ID": "other run"}`, nil)
	}},
	{name: "http in a session", protocol: "http", ownsSession: true, isAtomic: true, send: func(c client, name string) error {
		return c.(*httpClient).callHTTP("PUT", "/locks/"+name+"?try&sequence=2&session="+c.(*httpClient).session, "", nil)
	}},
	{name: "http try", protocol: "http", send: sendHoldRequest("try")},
	{name: "http timeout", protocol: "http", send: sendHoldRequest("waitMs=200")},
	{name: "http wait", protocol: "http", waits: true, send: sendHoldRequest("")},
}

func sendUsualLock(c client, name string) error {
	_, err := c.lock(name, false)
	return err
}

// sendHoldRequest requests a lock that lasts as long as the connection. The stream ends only without the lock.
func sendHoldRequest(parameter string) func(c client, name string) error {
	return func(c client, name string) error {
		if err := c.(*httpClient).callHTTP("POST", "/locks/"+name+"?ttlMs=600000&"+parameter, "", nil); err != nil {
			return err
		}
		return errors.New("the event stream has ended")
	}
}

func eachLockRequest(t *testing.T, check func(t *testing.T, r lockRequest, p protocol)) {
	t.Parallel()
	for _, r := range lockRequests {
		t.Run(r.name, func(t *testing.T) {
			t.Parallel()
			check(t, r, protocolNamed(r.protocol))
		})
	}
}

// openSession gives the client the session that the request needs, by acquiring another lock.
func (r lockRequest) openSession(t *testing.T, c client, otherLock string) {
	t.Helper()
	if r.ownsSession {
		requireNoError(t, "lock "+otherLock, sendUsualLock(c, otherLock))
	}
}

// listRecords describes every session, key, holder and queue of the cell.
func listRecords(n *frontendtest.Node) (list []string) {
	for _, s := range n.Sessions() {
		list = append(list, fmt.Sprint("session ", s.GetId()))
	}
	for _, kv := range frontendtest.Request[*api.RangeResponse](n, allKeys(api.Space_KEYS)).GetKvs() {
		list = append(list, fmt.Sprintf("key %q", kv.GetKey()))
	}
	for _, l := range frontendtest.Request[*api.ListLocksResponse](n, &api.ListLocksRequest{}).GetLocks() {
		list = append(list, fmt.Sprintf("lock %s with %d holders and %d waiters", l.GetName(), len(l.GetHolders()), l.GetWaiterCount()))
	}
	return list
}

func recordsAddedSince(before []string, n *frontendtest.Node) []string {
	return slices.DeleteFunc(listRecords(n), func(record string) bool { return slices.Contains(before, record) })
}

// attempt sends the request, disconnects after a delay or after the response, and fails the test if a failed request has left a record.
func (r lockRequest) attempt(t *testing.T, nodes distantCluster, name string, after time.Duration) error {
	t.Helper()
	c, wire := protocolNamed(r.protocol).connectClient(t, nodes.leader.ClientAddress())
	r.openSession(t, c, fmt.Sprint("own-", name, after.Milliseconds()))
	before := listRecords(nodes.leader)
	err := disconnectDuring(wire, after, func() error { return r.send(c, name) })
	time.Sleep(settleTime)
	if added := recordsAddedSince(before, nodes.leader); err != nil && len(added) > 0 {
		t.Errorf("the request with a disconnect after %v failed with %q and left %q, want nothing", after, err, added)
	}
	return err
}

func TestRequestForHeldLockLeavesNothing(t *testing.T) {
	eachLockRequest(t, func(t *testing.T, r lockRequest, p protocol) {
		testnet.RunVirtual(t, func(t *testing.T) {
			nodes := startDistantCluster(t, p)
			holder, _ := p.connectClient(t, nodes.leader.ClientAddress())
			requireNoError(t, "the holder's lock", sendUsualLock(holder, "job"))
			if err := r.attempt(t, nodes, "job", settleTime); err == nil || errors.Is(err, errClosed) != r.waits {
				t.Errorf("the request returned %v, want a rejection, or a wait until the disconnect if it waits (%t)", err, r.waits)
			}
		})
	})
}

func TestRequestOfDisconnectingClientLeavesNothing(t *testing.T) {
	tier.Require(t, tier.CI, "it cancels a hundred requests")
	eachLockRequest(t, func(t *testing.T, r lockRequest, p protocol) {
		testnet.RunVirtual(t, func(t *testing.T) {
			nodes := startDistantCluster(t, p)
			holder, _ := p.connectClient(t, nodes.leader.ClientAddress())
			requireNoError(t, "the holder's lock", sendUsualLock(holder, "job"))
			for after := time.Millisecond; after < 4*peerRoundTrip; after += peerRoundTrip / 2 {
				if r.attempt(t, nodes, "job", after) == nil {
					t.Fatal("the request for a held lock succeeded, want a failure")
				}
				if !r.isAtomic {
					_ = r.attempt(t, nodes, fmt.Sprint("free", after.Milliseconds()), after) // a late disconnect follows the grant
				}
			}
		})
	})
}

// changeGrant adds or removes a grant. Unlike [frontendtest.Node.Grant], it keeps the identity's logins valid.
func changeGrant(n *frontendtest.Node, g *api.RightsGrant, remove bool) {
	frontendtest.Request[*api.ChangeRightsResponse](n, &api.ChangeRightsRequest{
		Changes: []*api.RightsChange{{Item: &api.RightsItem{Item: &api.RightsItem_Grant{Grant: g}}, Remove: remove}},
	})
}

func TestDeniedRequestLeavesNothing(t *testing.T) {
	eachLockRequest(t, func(t *testing.T, r lockRequest, p protocol) {
		n := frontendtest.Start(t, p.frontend)
		n.EnableAuth()
		n.Grant("team", "admin", "")
		c, _ := p.connectClient(t, n.ClientAddress())
		requireNoError(t, "login", c.login("team", frontendtest.Password))
		r.openSession(t, c, "own")
		// The identity may still open sessions, but lacks the permissions for this lock.
		changeGrant(n, &api.RightsGrant{Identity: "team", Role: "client", Names: "under team"}, false)
		changeGrant(n, &api.RightsGrant{Identity: "team", Role: "admin"}, true)
		before := listRecords(n)
		if err := r.send(c, "job"); err == nil || errors.Is(err, errClosed) {
			t.Fatalf("the request returned %v, want a denial", err)
		}
		poll.Eventually(t, "the records of the denied request to be removed", func() bool { return len(recordsAddedSince(before, n)) == 0 })
	})
}

// With this role, the key of an etcd waiter is written before the request is denied.
func TestEtcdRequestThatMayNotReadQueueLeavesNothing(t *testing.T) {
	p := protocolNamed("etcd")
	n := frontendtest.Start(t, p.frontend)
	n.EnableAuth()
	n.Grant("team", "client", "under team")
	c, _ := p.connectClient(t, n.ClientAddress())
	requireNoError(t, "login", c.login("team", frontendtest.Password))
	requireNoError(t, "lock", sendUsualLock(c, "team/own"))
	key := strings.Replace(string(n.Keys("team/own/")[0].GetKey()), "team/own", "job", 1)
	changeGrant(n, &api.RightsGrant{Identity: "team", Role: "client", Names: "exactly " + key}, false)
	before := listRecords(n)
	if err := c.(*etcdClient).lockWithLease("job"); err == nil || !strings.Contains(err.Error(), "denied") {
		t.Fatalf("the request returned %v, want a denial", err)
	}
	poll.Eventually(t, "the key of the denied request to be removed", func() bool { return len(recordsAddedSince(before, n)) == 0 })
}

// The client of either request has no session with which it could resume on another node.
func TestWaiterOfStoppingNodeLeavesNothing(t *testing.T) {
	eachLockRequest(t, func(t *testing.T, r lockRequest, p protocol) {
		if !r.waits || r.ownsSession {
			return
		}
		testnet.RunVirtual(t, func(t *testing.T) {
			nodes := startDistantCluster(t, p)
			holder, _ := p.connectClient(t, nodes.leader.ClientAddress())
			requireNoError(t, "the holder's lock", sendUsualLock(holder, "job"))
			before := listRecords(nodes.leader)
			waiter, _ := p.connectClient(t, nodes.follower.ClientAddress())
			result := make(chan error, 1)
			go func() { result <- r.send(waiter, "job") }()
			time.Sleep(settleTime)
			if len(recordsAddedSince(before, nodes.leader)) == 0 {
				t.Fatal("the cell has no record of the waiter, want it queued")
			}
			requireNoError(t, "stop", nodes.follower.Stop(t.Context()))
			err := <-result
			if added := recordsAddedSince(before, nodes.leader); len(added) > 0 {
				t.Errorf("the request ended with %v and left %q, want nothing", err, added)
			}
		})
	})
}

package conformance

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/frontend/frontendtest"
	"github.com/conch-lock/conch/testkit/inproc"
	"github.com/conch-lock/conch/testkit/memnet"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/testnet"
	"github.com/conch-lock/conch/testkit/tier"
)

const (
	// peerRoundTrip is the round-trip time between the nodes of a distantCluster.
	peerRoundTrip = 150 * time.Millisecond
	// settleTime is enough for the work that a request leaves in the background.
	settleTime = 15 * peerRoundTrip
)

// distantCluster has three nodes that are peerRoundTrip apart. Clients reach every node without delay. When the leader responds to
// a write, the followers have not applied the write yet.
type distantCluster struct {
	configs                         []coordinator.Config
	listeners                       map[string]*laggingListener // the peer listeners, by node name
	leader, follower, otherFollower *frontendtest.Node
}

func startDistantCluster(t *testing.T, p protocol) distantCluster {
	t.Helper()
	configs := inproc.Configs(t, 3, p.frontend)
	host := memnet.New(memnet.Config{Latency: peerRoundTrip / 2}).BootHost("127.0.0.1")
	listeners := map[string]*laggingListener{}
	for i := range configs {
		listener, err := host.Listen(configs[i].ListenPeer)
		requireNoError(t, "listen", err)
		lagging := &laggingListener{Listener: listener}
		listeners[configs[i].Name] = lagging
		configs[i].PeerListener, configs[i].DialPeer = lagging, host.Dial
	}
	nodes := frontendtest.ClusterOf(t, configs)
	var leader int
	poll.Eventually(t, "a leader", func() bool {
		leader = slices.IndexFunc(nodes, (*frontendtest.Node).IsLeader)
		return leader >= 0
	})
	return distantCluster{
		configs: configs, listeners: listeners, leader: nodes[leader], follower: nodes[(leader+1)%3], otherFollower: nodes[(leader+2)%3],
	}
}

func protocolNamed(name string) protocol {
	return protocols[slices.IndexFunc(protocols, func(p protocol) bool { return p.name == name })]
}

// etcdElection returns the etcd protocol with clients that call Campaign instead of Lock.
func etcdElection() protocol {
	p := protocolNamed("etcd")
	p.name, p.newClient = "etcd election", func(c *conn) client { return &etcdClient{conn: c, campaigns: true} }
	return p
}

func etcdProtocols() []protocol { return []protocol{protocolNamed("etcd"), etcdElection()} }

func protocolsWithElection() []protocol { return append(slices.Clip(protocols), etcdElection()) }

// onDistantClusters runs check for each protocol on a new cluster, in virtual time.
func onDistantClusters(t *testing.T, list []protocol, check func(*testing.T, protocol, distantCluster)) {
	t.Parallel()
	for _, p := range list {
		t.Run(p.name, func(t *testing.T) {
			t.Parallel()
			testnet.RunVirtual(t, func(t *testing.T) { check(t, p, startDistantCluster(t, p)) })
		})
	}
}

// roundTripsSince counts sequential round trips between nodes. Computing takes no virtual time, so the machine's speed does not
// affect the count.
func roundTripsSince(start time.Time) int { return int(time.Since(start) / peerRoundTrip) }

// countSamples is how often a test counts round trips. The lowest count is the result, because a request may first have to wait
// for a node's periodic read or log entry.
const countSamples = 5

// The counts are those of docs/sites.md. A follower takes twice as many.
func TestUncontendedRequestsTakeDocumentedRoundTrips(t *testing.T) {
	type counts struct{ acquire, extend, release int }
	atLeader := map[string]counts{
		"http":          {1, 1, 1},
		"etcd":          {1, 1, 1},
		"etcd election": {1, 1, 1},
		"zookeeper":     {1, 1, 1},
		"consul":        {3, 1, 2},
		"redis":         {3, 3, 2},
		"terraform":     {3, 1, 3},
	}
	onDistantClusters(t, protocolsWithElection(), func(t *testing.T, p protocol, nodes distantCluster) {
		for i, n := range []*frontendtest.Node{nodes.leader, nodes.follower} {
			c, wire := p.connectClient(t, n.ClientAddress())
			record := func(what string, lowest *int, err error) {
				requireNoError(t, what, err)
				*lowest = min(*lowest, roundTripsSince(wire.lastSent))
			}
			got := counts{math.MaxInt, math.MaxInt, math.MaxInt}
			for sample := range countSamples {
				pause := settleTime + time.Duration(sample)*peerRoundTrip
				_, err := c.lock(fmt.Sprint("job", i, "-", sample), false)
				record("lock", &got.acquire, err)
				time.Sleep(pause)
				record("extend", &got.extend, c.extend())
				time.Sleep(pause)
				record("unlock", &got.release, c.unlock())
				time.Sleep(pause)
			}
			base, factor := atLeader[p.name], i+1
			if want := (counts{factor * base.acquire, factor * base.extend, factor * base.release}); got != want {
				t.Errorf("the round trips at %s (leader: %v) are %+v, want %+v", n.Name(), n.IsLeader(), got, want)
			}
		}
	})
}

// startLock acquires a lock in the background, and returns the channel that receives the result.
func startLock(c client, name string) <-chan error {
	result := make(chan error, 1)
	go func() {
		_, err := c.lock(name, false)
		result <- err
	}()
	return result
}

func TestEtcdHandoverTakesTwoRoundTrips(t *testing.T) {
	onDistantClusters(t, etcdProtocols(), func(t *testing.T, p protocol, nodes distantCluster) {
		holder, _ := p.connectClient(t, nodes.leader.ClientAddress())
		waiter, _ := p.connectClient(t, nodes.leader.ClientAddress())
		requireNoError(t, "lock", <-startLock(holder, "job"))
		got := math.MaxInt
		for sample := range countSamples {
			acquired := startLock(waiter, "job")
			time.Sleep(settleTime + time.Duration(sample)*peerRoundTrip)
			start := time.Now()
			requireNoError(t, "unlock", holder.unlock())
			requireNoError(t, "the waiter's lock", <-acquired)
			got = min(got, roundTripsSince(start))
			holder, waiter = waiter, holder
		}
		if got != 2 {
			t.Errorf("a handover takes %d round trips, want 2", got)
		}
	})
}

// Redis clients retry after MASTERDOWN, but not after an unknown outcome. A release that skipped its read to save a round trip would
// reach the log of a leader that has lost its quorum, and its outcome would be unknown.
func TestRedisReleaseIsRetryableJustAfterQuorumLoss(t *testing.T) {
	onDistantClusters(t, []protocol{protocolNamed("redis")}, func(t *testing.T, p protocol, nodes distantCluster) {
		c, _ := p.connectClient(t, nodes.leader.ClientAddress())
		requireNoError(t, "lock", <-startLock(c, "job"))
		_, _ = nodes.follower.Close(), nodes.otherFollower.Close()
		if err := c.unlock(); !strings.HasPrefix(fmt.Sprint(err), "-MASTERDOWN") {
			t.Errorf("the release returned %v, want MASTERDOWN", err)
		}
	})
}

// Each request at the follower depends on a write that the leader has just acknowledged.
func TestLaggingFollowerSeesAcknowledgedWritesWithAuthentication(t *testing.T) {
	tier.Require(t, tier.CI, "it waits in real time, because enabling authentication needs a real socket")
	t.Parallel()
	connect := func(t *testing.T, p protocol) (atLeader, atFollower client) {
		t.Parallel()
		nodes := startDistantCluster(t, p)
		nodes.leader.EnableAuth()
		atLeader, _ = p.connectClient(t, nodes.leader.ClientAddress())
		requireNoError(t, "login", atLeader.login("admin", frontendtest.Password))
		atFollower, wire := p.connectClient(t, nodes.follower.ClientAddress())
		wire.authorization = "Bearer " + nodes.follower.Token("admin") // a password would make the follower catch up for each request
		requireNoError(t, "lock", <-startLock(atFollower, "own"))
		return atLeader, atFollower
	}
	t.Run("etcd", func(t *testing.T) {
		holder, waiter := connect(t, protocolNamed("etcd"))
		requireNoError(t, "lock", <-startLock(holder, "job"))
		acquired := make(chan error, 1)
		go func() { acquired <- waiter.(*etcdClient).lockWithLease("job") }()
		select {
		case err := <-acquired:
			t.Fatalf("Lock returned %v while the lock was held, want it to wait", err)
		case <-time.After(6 * peerRoundTrip):
		}
		requireNoError(t, "unlock", holder.unlock())
		requireNoError(t, "the waiter's lock", <-acquired)
	})
	t.Run("consul", func(t *testing.T) {
		atLeader, atFollower := connect(t, protocolNamed("consul"))
		holder, rival := atLeader.(*consulClient), atFollower.(*consulClient)
		requireNoError(t, "lock", <-startLock(holder, "job"))
		if err := rival.putKey("job?acquire=" + rival.session); fmt.Sprint(err) != "the response is false" {
			t.Fatalf("acquiring a held key returned %v, want false", err)
		}
		requireNoError(t, "unlock", holder.unlock())
		requireNoError(t, "acquiring a released key", rival.putKey("job?acquire="+rival.session))

		var session struct{ ID string }
		requireNoError(t, "create", holder.callHTTP("PUT", "/v1/session/create", `{"TTL": "10m"}`, &session))
		rival.session = session.ID
		requireNoError(t, "renewing a new session", rival.extend())
		requireNoError(t, "destroy", holder.callHTTP("PUT", "/v1/session/destroy/"+session.ID, "", nil))
		if err := rival.extend(); !strings.HasPrefix(fmt.Sprint(err), "404") {
			t.Errorf("renewing a destroyed session returned %v, want status 404", err)
		}
	})
}

// The follower applies the earlier renewal, but not yet the session's end, while the later renewal waits for its keep-alive.
func TestLaggingFollowerDoesNotRenewDestroyedConsulSession(t *testing.T) {
	onDistantClusters(t, []protocol{protocolNamed("consul")}, func(t *testing.T, p protocol, nodes distantCluster) {
		connect := func(n *frontendtest.Node) *consulClient {
			c, _ := p.connectClient(t, n.ClientAddress())
			return c.(*consulClient)
		}
		holder, atFollower := connect(nodes.leader), connect(nodes.follower)
		requireNoError(t, "lock", <-startLock(holder, "job"))
		atFollower.session = holder.session
		requireNoError(t, "renew", atFollower.extend())
		nodes.listeners[nodes.follower.Name()].lag.Store(int64(6 * peerRoundTrip))
		requireNoError(t, "the earlier renewal", holder.extend())
		requireNoError(t, "destroy", holder.callHTTP("PUT", "/v1/session/destroy/"+holder.session, "", nil))
		if err := atFollower.extend(); !strings.HasPrefix(fmt.Sprint(err), "404") {
			t.Errorf("renewing a destroyed session returned %v, want status 404", err)
		}
	})
}

// The leader has numbered more keep-alives than the follower, as after a client has switched nodes.
func TestLaggingFollowerDoesNotRenewRevokedEtcdLease(t *testing.T) {
	onDistantClusters(t, []protocol{protocolNamed("etcd")}, func(t *testing.T, p protocol, nodes distantCluster) {
		connect := func(n *frontendtest.Node) *etcdClient {
			c, _ := p.connectClient(t, n.ClientAddress())
			return c.(*etcdClient)
		}
		holder, atFollower := connect(nodes.leader), connect(nodes.follower)
		requireNoError(t, "lock", <-startLock(holder, "job"))
		atFollower.lease = holder.lease
		requireNoError(t, "renew at the leader", holder.extend())
		requireNoError(t, "renew at the follower", atFollower.extend())
		nodes.listeners[nodes.follower.Name()].lag.Store(int64(6 * peerRoundTrip))
		requireNoError(t, "the earlier renewal", holder.extend())
		requireNoError(t, "revoke", holder.callHTTP("POST", "/v3/lease/revoke", fmt.Sprintf(`{"ID": %q}`, holder.lease), nil))
		if err := atFollower.extend(); !strings.Contains(fmt.Sprint(err), "was not renewed") {
			t.Errorf("renewing a revoked lease returned the error %v, want a response without a TTL", err)
		}
	})
}

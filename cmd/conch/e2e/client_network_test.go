//go:build unix

package e2e

import (
	"bytes"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/faultproxy"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// clientFault is a fault between one client and healthy nodes. It acts on TCP, and so needs no knowledge of the client.
type clientFault struct {
	name           string
	secure         bool // the nodes have TLS and authentication
	behindBalancer bool // the client has one endpoint for all nodes, instead of one for each node
	check          func(*testing.T, *faultedClient)
}

var clientFaults = []clientFault{
	{"balancer picks hung node", true, true, keepsLockBehindBadPicks(faultproxy.Stall)},
	{"balancer picks dead node", true, true, keepsLockBehindBadPicks(faultproxy.Disconnect)},
	{"balancer sends error pages", false, true, keepsLockBehindBadPicks(faultproxy.BadGateway)},
	{"standby after close", true, false, keepsLockWithOnlyStandby((*faultproxy.Proxy).CloseConns)},
	{"standby after stall", true, false, keepsLockWithOnlyStandby((*faultproxy.Proxy).StallConns)},
	{"slow node", false, false, leavesSlowNode},
	{"all nodes slow", false, false, keepsLockWhileAllNodesAreSlow},
	{"responses after deadline", false, false, staysLostAfterLateResponses},
	{"grant in outage", false, false, leavesNoLockAfterOutage},
	{"release in outage", false, false, completesReleaseAfterOutage},
	{"large value on slow link", true, false, sendsLargeValueOnce},
	{"large reads on slow link", true, false, keepsLockDuringLargeReads},
	{"large watch on slow link", false, false, keepsLockDuringLargeWatch},
	{"large event after outage", false, false, renewsAheadOfLargeEvent},
}

// TestClientsSurviveNetworkFaults gives each client each fault. The four clients run at the same time, on proxies of their own.
func TestClientsSurviveNetworkFaults(t *testing.T) {
	tier.Require(t, tier.Failover, "waits for a TTL after each fault")
	testenv.RequireSpareCPU(t, "the sessions have the default TTL")
	clients := filepath.Join(repository, "clients")
	available := availableDrivers(t, drivers, clients)
	clusters := map[bool]*proxiedCluster{false: startProxiedCluster(t, false), true: startProxiedCluster(t, true)}
	var running sync.WaitGroup // The subtests mostly wait, so they do not count against -parallel. They start one after the other.
	defer running.Wait()
	for _, fault := range clientFaults {
		for _, d := range available {
			started := make(chan struct{})
			markStarted := sync.OnceFunc(func() { close(started) })
			running.Go(func() {
				defer markStarted()
				t.Run(fault.name+"/"+d.client, func(t *testing.T) {
					client := clusters[fault.secure].startClient(t, d, fault.behindBalancer)
					markStarted()
					fault.check(t, client)
				})
			})
			<-started
		}
	}
}

// proxiedCluster is three nodes that advertise an address where no node responds, so that clients keep to their endpoints.
type proxiedCluster struct {
	*cluster.Cluster
	operator *sdk.Client
	env      []string // for the drivers
}

func startProxiedCluster(t *testing.T, secure bool) *proxiedCluster {
	c := &proxiedCluster{Cluster: prepareCluster(t)}
	for _, n := range c.Nodes() {
		nowhere := faultproxy.To(t, n.Endpoint)
		nowhere.SetMode(faultproxy.Disconnect)
		n.Env = append(n.Env, "CONCH_ADVERTISE_CLIENT="+nowhere.Address())
	}
	if secure {
		c.env = startSecureCluster(t, c.Cluster)
	} else {
		startAll(t, c.Cluster)
	}
	c.operator = dialCluster(t, c.Cluster)
	return c
}

// faultedClient is a driver with the proxies that are its endpoints.
type faultedClient struct {
	*driverProcess
	operator *sdk.Client
	name     string              // of its lock
	proxies  []*faultproxy.Proxy // in the order of the endpoints
	bad      *faultproxy.Proxy   // in front of the first node
	badPicks atomic.Int64        // how many of the next connections the proxies send to bad
}

func (c *proxiedCluster) startClient(t *testing.T, d clientDriver, behindBalancer bool) *faultedClient {
	f := &faultedClient{operator: c.operator, name: t.Name(), bad: faultproxy.To(t, c.Endpoints()[0])}
	backends := [][]string{c.Endpoints()}
	if !behindBalancer {
		backends = slices.Collect(slices.Chunk(c.Endpoints(), 1))
	}
	var endpoints []string
	for _, nodes := range backends {
		proxy := faultproxy.Start(t, faultproxy.Config{BytesPerSecond: 5_000_000 / 8, Backend: func(connection int) string {
			if f.badPicks.Add(-1) >= 0 {
				return f.bad.Address()
			}
			return nodes[connection%len(nodes)]
		}})
		f.proxies, endpoints = append(f.proxies, proxy), append(endpoints, proxy.Address())
	}
	f.driverProcess = startConnectedDrivers(t, []clientDriver{d}, filepath.Join(repository, "clients"), endpoints, c.env)[0]
	return f
}

func (f *faultedClient) hold(t *testing.T, ttl time.Duration) {
	f.mustCall(t, "held", driverCall{"do": "lock", "name": f.name, "ttlMs": ttl.Milliseconds()}, "granted")
}

func (f *faultedClient) eachProxy(do func(*faultproxy.Proxy)) {
	for _, proxy := range f.proxies {
		do(proxy)
	}
}

// proxyInUse returns the proxy that carries a write of the holder.
func (f *faultedClient) proxyInUse(t *testing.T) *faultproxy.Proxy {
	f.mustCall(t, "held", driverCall{"do": "put", "key": f.name, "value": strings.Repeat("x", 50_000)}, "done")
	return slices.MaxFunc(f.proxies, func(a, b *faultproxy.Proxy) int { return int(a.ForwardedBytes() - b.ForwardedBytes()) })
}

// keepsLockBehindBadPicks ends the holder's connections, and sends its next connections to a node with the given fault.
func keepsLockBehindBadPicks(mode faultproxy.Mode) func(*testing.T, *faultedClient) {
	return func(t *testing.T, f *faultedClient) {
		f.hold(t, sdk.DefaultTTL)
		f.bad.SetMode(mode)
		f.badPicks.Store(10)
		if mode == faultproxy.Stall {
			f.proxies[0].StallConns()
		} else {
			f.proxies[0].CloseConns()
		}
		f.mustKeep(t, "held", sdk.DefaultTTL)
	}
}

// keepsLockWithOnlyStandby breaks the connection in use, while all new connections hang.
func keepsLockWithOnlyStandby(breakConns func(*faultproxy.Proxy)) func(*testing.T, *faultedClient) {
	return func(t *testing.T, f *faultedClient) {
		f.hold(t, sdk.DefaultTTL)
		f.mustKeep(t, "held", 3*sdk.DefaultTTL/2) // The holder has its standby by now.
		inUse := f.proxyInUse(t)
		f.bad.SetMode(faultproxy.Stall)
		f.badPicks.Store(1 << 30)
		breakConns(inUse)
		f.mustKeep(t, "held", sdk.DefaultTTL)
	}
}

func leavesSlowNode(t *testing.T, f *faultedClient) {
	const delay = 4 * time.Second
	f.hold(t, sdk.DefaultTTL)
	f.proxyInUse(t).SetResponseDelay(delay)
	f.mustKeep(t, "held", sdk.DefaultTTL)
	began := time.Now()
	f.mustCall(t, "next", driverCall{"do": "lock", "name": f.name + "/next"}, "granted")
	if took := time.Since(began); took >= delay {
		t.Errorf("the next lock took %v, want less than the slow node's delay of %v", took, delay)
	}
}

// keepsLockWhileAllNodesAreSlow delays all responses until they are overdue. A late response must count.
func keepsLockWhileAllNodesAreSlow(t *testing.T, f *faultedClient) {
	f.hold(t, sdk.DefaultTTL)
	f.eachProxy(func(proxy *faultproxy.Proxy) { proxy.SetResponseDelay(2 * time.Second) })
	f.mustKeep(t, "held", 3*sdk.DefaultTTL/2)
}

// staysLostAfterLateResponses delays all responses by more than the TTL. The keep-alives still reach the cluster.
func staysLostAfterLateResponses(t *testing.T, f *faultedClient) {
	const ttl, delay = 3 * time.Second, 4 * time.Second
	f.hold(t, ttl)
	f.eachProxy(func(proxy *faultproxy.Proxy) { proxy.SetResponseDelay(delay) })
	must(t, f.waitForLoss("held", ttl))
	f.eachProxy(func(proxy *faultproxy.Proxy) { proxy.SetResponseDelay(0) })
	for end := time.Now().Add(delay); time.Now().Before(end); time.Sleep(clientPollInterval) {
		f.mustCall(t, "held", driverCall{"do": "check"}, "Lost SESSION_OVER")
	}
}

// leavesNoLockAfterOutage grants a lock to a waiter that is cut off for longer than its wait and its timeout. Afterwards the caller
// must have the lock, or the client must withdraw its request long before the TTL.
func leavesNoLockAfterOutage(t *testing.T, f *faultedClient) {
	const wait = 3 * time.Second
	session := cluster.MustOpenSession(t, f.operator)
	ahead, err := session.Lock(t.Context(), f.name)
	must(t, err)
	q := driverCall{"do": "lock", "name": f.name, "ttlMs": untimedTTL.Milliseconds(), "waitMs": wait.Milliseconds()}
	must(t, f.sendRequest("waiter", q))
	waitFor(t, "the waiter", func() bool {
		l, err := f.operator.ShowLock(t.Context(), f.name)
		return err == nil && l.WaiterCount == 1
	})
	f.eachProxy(func(proxy *faultproxy.Proxy) { proxy.SetMode(faultproxy.Disconnect) })
	must(t, ahead.Unlock(t.Context()))
	<-time.After(wait + 2*defaultCallTimeout)
	f.eachProxy(func(proxy *faultproxy.Proxy) { proxy.SetMode(faultproxy.Forward) })
	response, err := f.readResponse("waiter")
	must(t, err)
	if response == "granted" {
		f.mustCall(t, "waiter", driverCall{"do": "release"}, "released")
	}
	if _, err := session.Lock(t.Context(), f.name, sdk.WithWait(2*sdk.DefaultTTL)); err != nil {
		t.Errorf("after the waiter got %q, the next caller got the error %v, want the lock", response, err)
	}
}

// completesReleaseAfterOutage releases a lock with a long TTL during an outage that is shorter than a call's timeout.
func completesReleaseAfterOutage(t *testing.T, f *faultedClient) {
	f.hold(t, untimedTTL)
	f.eachProxy(func(proxy *faultproxy.Proxy) { proxy.SetMode(faultproxy.Disconnect) })
	must(t, f.sendRequest("held", driverCall{"do": "release"}))
	<-time.After(defaultCallTimeout / 2)
	f.eachProxy(func(proxy *faultproxy.Proxy) { proxy.SetMode(faultproxy.Forward) })
	if _, err := cluster.MustOpenSession(t, f.operator).Lock(t.Context(), f.name, sdk.WithWait(sdk.DefaultTTL)); err != nil {
		t.Errorf("the next caller got the error %v, want the lock", err)
	}
}

// sendsLargeValueOnce writes the largest value at 5 Mbit/s, so that the node seems silent for over two seconds.
func sendsLargeValueOnce(t *testing.T, f *faultedClient) {
	const size = 1_400_000
	f.hold(t, sdk.DefaultTTL)
	f.eachProxy(func(proxy *faultproxy.Proxy) { proxy.SetMode(faultproxy.Throttle) })
	f.mustCall(t, "held", driverCall{"do": "put", "key": f.name, "value": strings.Repeat("x", size)}, "done")
	f.mustKeep(t, "held", sdk.DefaultTTL)
	var forwarded int64
	f.eachProxy(func(proxy *faultproxy.Proxy) { forwarded += proxy.ForwardedBytes() })
	if forwarded > size*11/10 {
		t.Errorf("the client and the nodes exchanged %d bytes, want about one copy of the value's %d", forwarded, size)
	}
}

// At 5 Mbit/s, slowValueBytes take as long as the largest value at 10 Mbit/s, and slowValues of them outlast a holder's deadline.
const (
	slowValues     = 16
	slowValueBytes = 700_000
)

func (f *faultedClient) putLargeValue(t *testing.T, letter byte) {
	_, err := f.operator.Put(t.Context(), f.name+"/large", bytes.Repeat([]byte{letter}, slowValueBytes))
	must(t, err)
}

// keepsLockDuringLargeReads reads a large value with many callers at once.
func keepsLockDuringLargeReads(t *testing.T, f *faultedClient) {
	f.putLargeValue(t, 'x')
	f.hold(t, sdk.DefaultTTL)
	f.eachProxy(func(proxy *faultproxy.Proxy) { proxy.SetMode(faultproxy.Throttle) })
	for i := range slowValues {
		must(t, f.sendRequest(fmt.Sprint("reader", i), driverCall{"do": "get", "key": f.name + "/large"}))
	}
	for i := range slowValues {
		if value, err := f.readResponse(fmt.Sprint("reader", i)); len(value) != slowValueBytes {
			t.Errorf("read %d gives %.200q with the error %v, want the value's %d bytes", i, value, err, slowValueBytes)
		}
	}
	f.mustKeep(t, "held", time.Second)
}

// keepsLockDuringLargeWatch watches a large value that changes faster than the link can carry it.
func keepsLockDuringLargeWatch(t *testing.T, f *faultedClient) {
	f.hold(t, sdk.DefaultTTL)
	f.mustCall(t, "watcher", driverCall{"do": "watch", "key": f.name + "/large"}, "started")
	_, err := f.waitForValues("watcher", "connected")
	must(t, err)
	f.eachProxy(func(proxy *faultproxy.Proxy) { proxy.SetMode(faultproxy.Throttle) })
	for i := range byte(slowValues) {
		f.putLargeValue(t, 'a'+i)
	}
	f.mustKeep(t, "held", sdk.DefaultTTL+sdk.DefaultLockDelay)
	var forwarded int64
	f.eachProxy(func(proxy *faultproxy.Proxy) { forwarded += proxy.ForwardedBytes() })
	if forwarded < slowValues*slowValueBytes/2 {
		t.Errorf("the watch received %d bytes, want enough to fill the link", forwarded)
	}
}

// renewsAheadOfLargeEvent lets a holder reconnect with 4.5 s left, and miss an event that takes 5 s on the new connection.
func renewsAheadOfLargeEvent(t *testing.T, f *faultedClient) {
	const outage, transfer = 4500 * time.Millisecond, 5 * time.Second
	const size = int64(transfer/time.Second) * faultproxy.DefaultBytesPerSecond
	f.mustCall(t, "watcher", driverCall{"do": "watch", "key": f.name + "/large"}, "started")
	_, err := f.waitForValues("watcher", "connected")
	must(t, err)
	outageEnd := time.After(outage)
	f.hold(t, sdk.DefaultTTL)
	f.eachProxy(func(proxy *faultproxy.Proxy) { proxy.SetMode(faultproxy.Disconnect) })
	_, err = f.operator.Put(t.Context(), f.name+"/large", bytes.Repeat([]byte{'x'}, int(size)))
	must(t, err)
	f.bad.SetMode(faultproxy.Throttle)
	f.badPicks.Store(1 << 30)
	<-outageEnd
	f.eachProxy(func(proxy *faultproxy.Proxy) { proxy.SetMode(faultproxy.Forward) })
	defer time.AfterFunc(transfer, func() { f.bad.SetMode(faultproxy.Forward) }).Stop() // A client may have begun the transfer again.
	f.mustKeep(t, "held", sdk.DefaultTTL)
	if forwarded := f.bad.ForwardedBytes(); forwarded < size {
		t.Errorf("the client received %d bytes after the outage, want the event's %d", forwarded, size)
	}
}

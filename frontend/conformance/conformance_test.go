package conformance

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/frontend"
	"github.com/conch-lock/conch/frontend/frontendtest"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/inproc"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/testnet"
	"github.com/conch-lock/conch/testkit/tier"
)

func eachProtocol(t *testing.T, check func(t *testing.T, p protocol)) {
	t.Parallel()
	for _, p := range protocols {
		t.Run(p.name, func(t *testing.T) {
			t.Parallel()
			check(t, p)
		})
	}
}

// eachProtocolInVirtualTime is like eachProtocol, but runs each check with [testnet.Run].
func eachProtocolInVirtualTime(t *testing.T, check func(t *testing.T, p protocol)) {
	eachProtocol(t, func(t *testing.T, p protocol) {
		testnet.Run(t, func(t *testing.T) { check(t, p) })
	})
}

func requireNoError(t *testing.T, what string, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%s failed: %v", what, err)
	}
}

// openClient returns a client that has not done the handshake yet. The connection closes when the test ends.
func (p protocol) openClient(t *testing.T, address string) (client, *conn) {
	t.Helper()
	wire, err := dial(t, address)
	requireNoError(t, "dial", err)
	t.Cleanup(func() { _ = wire.Close() })
	return p.newClient(wire), wire
}

// connectClient opens a client and does the handshake.
func (p protocol) connectClient(t *testing.T, address string) (client, *conn) {
	t.Helper()
	c, wire := p.openClient(t, address)
	requireNoError(t, "connect", c.connect())
	return c, wire
}

// allKeys returns a request for the names of all records of a space.
func allKeys(space api.Space) *api.RangeRequest {
	return &api.RangeRequest{Space: space, Key: []byte{0}, RangeEnd: []byte{0}, KeysOnly: true}
}

func hasName(r *api.RangeResponse, name string) bool {
	return slices.ContainsFunc(r.GetKvs(), func(kv *api.KeyValue) bool { return bytes.Contains(kv.GetKey(), []byte(name)) })
}

// isHeld reports whether a lock of the protocol has a holder.
func (p protocol) isHeld(n *frontendtest.Node, name string) bool {
	if p.lockSpace == api.Space_KEYS {
		return hasName(frontendtest.Request[*api.RangeResponse](n, allKeys(api.Space_KEYS)), name)
	}
	listed := frontendtest.Request[*api.ListLocksResponse](n, &api.ListLocksRequest{}).GetLocks()
	return slices.ContainsFunc(listed, func(l *api.LockInfo) bool {
		return strings.HasSuffix(l.GetName(), name) && len(l.GetHolders()) > 0
	})
}

// runConcurrently calls f concurrently for each client, and fails the test if any call fails.
func runConcurrently(t *testing.T, what string, clients []client, f func(i int, c client) error) {
	t.Helper()
	errs := make([]error, len(clients))
	var all sync.WaitGroup
	for i, c := range clients {
		all.Go(func() { errs[i] = f(i, c) })
	}
	all.Wait()
	errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	if len(errs) > 0 {
		t.Fatalf("%s failed for %d of %d clients, want no failure; the first error is: %v", what, len(errs), len(clients), errs[0])
	}
}

func TestConcurrentLoginsOfOneIdentityShareOneAccessToken(t *testing.T) {
	eachProtocol(t, func(t *testing.T, p protocol) {
		n := frontendtest.Start(t, p.frontend)
		n.EnableAuth()
		for _, size := range []int{2 * rbac.MaxLogins, 1000} {
			t.Run(fmt.Sprint(size), func(t *testing.T) {
				if size == 1000 {
					tier.Require(t, tier.Compat, "it opens 1,000 connections for each frontend")
				}
				identity := fmt.Sprint("pool", size)
				n.Grant(identity, "admin", "")
				clients := make([]client, size)
				// Each client sends its handshake right after it dials, because a node closes a connection that stays silent.
				runConcurrently(t, "connect", clients, func(i int, _ client) error {
					wire, err := dial(t, n.ClientAddress())
					if err != nil {
						return err
					}
					t.Cleanup(func() { _ = wire.Close() })
					clients[i] = p.newClient(wire)
					return clients[i].connect()
				})
				runConcurrently(t, "login", clients, func(_ int, c client) error { return c.login(identity, frontendtest.Password) })
				runConcurrently(t, "write", clients, func(i int, c client) error { return c.write(fmt.Sprint(identity, "-", i)) })
				if got := n.Logins(identity); got != 1 {
					t.Errorf("%s has %d access tokens after concurrent logins, want 1", identity, got)
				}
			})
		}
	})
}

func TestHolderCanExtendAndReleaseLockWhenCellOrQuotaIsFull(t *testing.T) {
	fills := map[string]func(n *frontendtest.Node){
		"cell": (*frontendtest.Node).Fill,
		"quota": func(n *frontendtest.Node) {
			n.Limit(rbac.Everybody, &api.RightsAmounts{Sessions: 1, Locks: 1, Keys: 1, KeyBytes: 1})
		},
	}
	eachProtocol(t, func(t *testing.T, p protocol) {
		for name, fill := range fills {
			t.Run(name, func(t *testing.T) {
				n := frontendtest.Start(t, p.frontend)
				n.EnableAuth()
				n.Grant("holder", "admin", "")
				c, _ := p.connectClient(t, n.ClientAddress())
				requireNoError(t, "login", c.login("holder", frontendtest.Password))
				_, err := c.lock("job", false)
				requireNoError(t, "lock", err)
				fill(n)
				if err := c.write("new"); err == nil || errors.Is(err, errClosed) {
					t.Fatalf("writing a new key returned %v, want a rejection on an open connection", err)
				}
				for range 3 {
					requireNoError(t, "extend", c.extend())
				}
				if !p.isHeld(n, "job") {
					t.Fatal("the lock is free after its extension, want it held")
				}
				requireNoError(t, "unlock", c.unlock())
				if p.isHeld(n, "job") {
					t.Error("the lock is held after its release, want it free")
				}
			})
		}
	})
}

// A client extends its lock once, and then disconnects. The TTL counts from when the client sent the extension.
func TestLockDoesNotExpireBeforeItsTTL(t *testing.T) {
	eachProtocolInVirtualTime(t, func(t *testing.T, p protocol) {
		n := frontendtest.Start(t, p.frontend)
		c, wire := p.openClient(t, n.ClientAddress())
		if z, ok := c.(*zooKeeperClient); ok {
			z.short = true
		}
		requireNoError(t, "connect", c.connect())
		sent := time.Now()
		ttl, err := c.lock("job", true)
		requireNoError(t, "lock", err)
		heldUntil := func(deadline time.Time) {
			t.Helper()
			poll.Eventually(t, "the time until which the lock must stay held", func() bool {
				held := p.isHeld(n, "job")
				left := time.Until(deadline)
				if !held && left > 0 {
					t.Fatalf("a lock with a TTL of %v is already free, want it held for another %v", ttl, left)
				}
				return left <= 0
			})
		}
		heldUntil(sent.Add(ttl / 5))
		sent = time.Now()
		requireNoError(t, "extend", c.extend())
		_ = wire.Close()
		if ttl == 0 { // the protocol has no expiry
			heldUntil(sent.Add(time.Second))
			return
		}
		heldUntil(sent.Add(ttl))
		poll.Eventually(t, "the lock to expire", func() bool { return !p.isHeld(n, "job") })
	})
}

// TestClientsKeepLocksWhenNodeStops checks that the clients of a stopping node get their usual responses, and then a closed connection or
// the error that the emulated server would send. The clients keep their locks.
func TestClientsKeepLocksWhenNodeStops(t *testing.T) {
	eachProtocolInVirtualTime(t, func(t *testing.T, p protocol) {
		nodes := frontendtest.Cluster(t, 3, p.frontend)
		clients := make([]client, 8)
		for i := range clients {
			clients[i], _ = p.connectClient(t, nodes[0].ClientAddress())
			_, err := clients[i].lock(fmt.Sprint("job", i), false)
			requireNoError(t, "lock", err)
		}
		var extensions atomic.Int64
		var stopping sync.WaitGroup
		defer stopping.Wait()
		runConcurrently(t, "extend", clients, func(_ int, c client) error {
			for {
				err := c.extend()
				if errors.Is(err, errClosed) || (err != nil && p.stopError != "" && strings.Contains(err.Error(), p.stopError)) {
					return nil
				} else if err != nil {
					return err
				}
				if extensions.Add(1) == 20 {
					stopping.Go(func() { _ = nodes[0].Stop(t.Context()) })
				}
			}
		})
		if extensions.Load() < 20 {
			t.Fatalf("the connections closed after %d extensions, want them open until the node stops after 20", extensions.Load())
		}
		for i := range clients {
			if !p.isHeld(nodes[1], fmt.Sprint("job", i)) {
				t.Errorf("the lock of client %d is free after the client's node stopped, want it held", i)
			}
		}
	})
}

// prepareForRestarts gives the nodes peer ports that no other test gets, and small log segments. A restart scans the whole last
// segment, which takes seconds at the default size on a busy machine with the race detector.
func prepareForRestarts(t *testing.T, configs []coordinator.Config) {
	t.Helper()
	ports, err := cluster.FreePorts(len(configs))
	requireNoError(t, "reserve ports", err)
	for i, port := range ports {
		cfg := &configs[i]
		requireNoError(t, "close the peer listener", cfg.PeerListener.Close())
		cfg.PeerListener, cfg.ListenPeer = nil, fmt.Sprintf("127.0.0.1:%d", port)
		cfg.InitialCluster[i].Peer = cfg.ListenPeer // All nodes share this slice.
		cfg.Tuning.SegmentBytes = 64 << 10
	}
}

// A node loses its quorum while clients send writes. Some clients give up and disconnect.
//
// The test is not parallel, because a restart and an election must finish within the timeouts of the frontends. The other tests
// hash passwords and run clusters in the same process.
func TestWriteIsDroppedIfClientDisconnectsDuringQuorumLoss(t *testing.T) {
	var fronts []inproc.Frontend
	for _, p := range protocols {
		fronts = append(fronts, p.frontend)
	}
	configs := inproc.Configs(t, 2, fronts...)
	prepareForRestarts(t, configs)
	nodes := inproc.Cluster(t, configs)
	if place := nodes[0].Local.NodeStatus(); place.Leader == place.Node {
		slices.Reverse(nodes)
		slices.Reverse(configs)
	}
	follower := nodes[0]
	var other *inproc.Node
	waited := abandonWrites(t, follower.ClientAddress(), func() {
		_ = nodes[1].Close()
		poll.Eventually(t, "the follower to lose its leader", func() bool { return follower.Local.NodeStatus().Leader == 0 })
	}, func() {
		other = inproc.Run(t, configs[1])
	})
	requireNoError(t, "stop", follower.Stop(t.Context())) // no request is left in flight
	inproc.Run(t, configs[0])
	keys, e := frontend.DoIdempotent[*api.RangeResponse](t.Context(), frontend.Client{Local: other.Local}, allKeys(api.Space_KEYS))
	if e != nil {
		t.Fatalf("listing the keys after the restart: %v", e)
	}
	checkAbandoned(t, waited, func(name string) bool { return hasName(keys, name) })
}

// abandonWrites makes two clients of each protocol send a write during a stall. The first client disconnects, and the
// second client waits for the response. abandonWrites returns the keys of the waiting clients whose writes succeeded.
func abandonWrites(t *testing.T, address string, stall, resume func()) (written []string) {
	const stallTime = 700 * time.Millisecond
	var leaving, waiting []client
	var wires []*conn
	for _, p := range protocols {
		c, wire := p.connectClient(t, address)
		wire.sendOnly = true
		leaving, wires = append(leaving, c), append(wires, wire)
		c, _ = p.connectClient(t, address)
		waiting = append(waiting, c)
	}
	stall()
	errs := make([]error, len(protocols))
	var responses sync.WaitGroup
	for i, p := range protocols {
		_ = leaving[i].write("abandoned-" + p.name)
		responses.Go(func() { errs[i] = waiting[i].write("awaited-" + p.name) })
	}
	<-time.After(stallTime) // the timeout of the leaving clients
	for _, wire := range wires {
		_ = wire.Close()
	}
	resume()
	responses.Wait()
	for i, p := range protocols {
		if errs[i] == nil {
			written = append(written, "awaited-"+p.name)
		} else {
			t.Logf("%s: the waiting client got %v", p.name, errs[i]) // a slow election may outlast the frontend's timeout
		}
	}
	return written
}

func checkAbandoned(t *testing.T, written []string, exists func(name string) bool) {
	t.Helper()
	if len(written) == 0 {
		t.Error("the writes of all clients that stayed connected failed, want at least one to succeed")
	}
	for _, name := range written {
		if !exists(name) {
			t.Errorf("the key %s does not exist although its write was acknowledged, want it to exist", name)
		}
	}
	for _, p := range protocols {
		if exists("abandoned-" + p.name) {
			t.Errorf("%s: the write of a client that had disconnected was applied, want it dropped", p.name)
		}
	}
}

// logBuffer collects the log of a node.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) count(text string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Count(b.text.String(), text)
}

func TestDisabledAPIErrorAndLogNameTheFlagThatEnablesIt(t *testing.T) {
	eachProtocolInVirtualTime(t, func(t *testing.T, p protocol) {
		if p.disabled == nil {
			t.Skip("the API is always enabled")
		}
		var log logBuffer
		configs := inproc.Configs(t, 1, p.disabled)
		configs[0].Log = &log
		n := inproc.Cluster(t, configs)[0]
		c, _ := p.openClient(t, n.ClientAddress())
		var told []string
		if err := c.connect(); err != nil { // ZooKeeper's handshake cannot carry a message
			told = append(told, sendText(t, n.ClientAddress(), "ruok\n"))
		} else {
			told = append(told, fmt.Sprint(c.write("a")), fmt.Sprint(c.write("b")))
		}
		switch p.name {
		case "etcd":
			told = append(told, grpcMessage(t, n.Server))
		case "redis":
			told = append(told, sendText(t, n.ClientAddress(), "ping\r\n"))
		}
		for _, text := range told {
			if !strings.Contains(text, p.flag) {
				t.Errorf("the client got %q, want it to name %s", text, p.flag)
			}
		}
		poll.Eventually(t, "the log to name the flag", func() bool { return log.count(p.flag) > 0 })
		requireNoError(t, "stop", n.Stop(t.Context()))
		if got := log.count(p.flag); got != 1 {
			t.Errorf("the log names the flag %d times, want once", got)
		}
	})
}

// sendText sends text on a new connection, and returns the first line of the response.
func sendText(t *testing.T, address, text string) (line string) {
	wire, err := dial(t, address)
	requireNoError(t, "dial", err)
	defer func() { _ = wire.Close() }()
	requireNoError(t, text, wire.roundTrip([]byte(text), func() (err error) {
		line, err = wire.in.ReadString('\n')
		return err
	}))
	return line
}

// grpcMessage sends an empty Range request over gRPC, and returns the message of its status.
func grpcMessage(t *testing.T, n *coordinator.Server) string {
	transport := testnet.HTTPTransport(t)
	transport.Protocols = new(http.Protocols)
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	r, err := (&http.Client{Transport: transport}).Post("http://"+n.ClientAddress()+"/etcdserverpb.KV/Range",
		"application/grpc", bytes.NewReader(make([]byte, 5)))
	requireNoError(t, "gRPC", err)
	_, _ = io.Copy(io.Discard, r.Body)
	_ = r.Body.Close()
	return r.Header.Get("Grpc-Message")
}

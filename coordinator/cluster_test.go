package coordinator

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/raftnode/disk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/testnet"
)

// testCluster is a cluster of nodes in this process, connected by the test's network: see [testnet.Run].
type testCluster struct {
	t       *testing.T
	dir     string
	members []Member
	nodes   []*Server
	change  func(*Config)
}

// newTestCluster starts n nodes and waits until all nodes are ready. change adjusts each node's configuration.
func newTestCluster(t *testing.T, n int, change func(*Config)) *testCluster {
	t.Helper()
	checkGoroutines(t)
	c := &testCluster{t: t, dir: t.TempDir(), change: change}
	var listeners []net.Listener
	for i := range n {
		l := testnet.Listen(t, reserveAddress(t))
		listeners = append(listeners, l)
		c.members = append(c.members, Member{Name: fmt.Sprintf("n%d", i+1), Peer: l.Addr().String()})
	}
	c.nodes = make([]*Server, n)
	t.Cleanup(func() {
		for _, s := range c.nodes {
			if s != nil {
				_ = s.Close()
			}
		}
	})
	for i, l := range listeners {
		c.startNode(i, l)
	}
	for _, s := range c.nodes {
		waitReady(t, s)
	}
	return c
}

// reserveAddress returns a loopback address that no other test gets, even while the node at that address is down.
func reserveAddress(t *testing.T) string {
	t.Helper()
	if testnet.IsVirtual(t) {
		l := testnet.Listen(t, "127.0.0.1:0")
		defer l.Close()
		return l.Addr().String()
	}
	ports, err := cluster.FreePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("127.0.0.1:%d", ports[0])
}

// startNode starts a node. If peer is nil, the node listens on its previous peer address.
func (c *testCluster) startNode(i int, peer net.Listener) *Server {
	c.t.Helper()
	cfg := Config{
		Name: c.members[i].Name, DataDir: filepath.Join(c.dir, c.members[i].Name), InitialCluster: c.members,
		ListenClient: "127.0.0.1:0", ListenPeer: c.members[i].Peer, PeerListener: peer,
		Version: "test", Log: testLog{c.t},
	}
	cfg.Tuning.SegmentBytes = 1 << 20
	if c.change != nil {
		c.change(&cfg)
	}
	s, err := Start(onTestNetwork(c.t, cfg))
	if err != nil {
		c.t.Fatal(err)
	}
	c.nodes[i] = s
	return s
}

// onTestNetwork returns a configuration that uses no real socket if the test runs in virtual time.
func onTestNetwork(t *testing.T, cfg Config) Config {
	t.Helper()
	if !testnet.IsVirtual(t) {
		return cfg
	}
	if cfg.ClientListener == nil {
		cfg.ClientListener = testnet.Listen(t, cfg.ListenClient)
	}
	if cfg.PeerListener == nil {
		cfg.PeerListener = testnet.Listen(t, cfg.ListenPeer)
	}
	if cfg.DialPeer == nil {
		cfg.DialPeer = testnet.Dialer(t)
	}
	if cfg.FS == nil {
		cfg.FS = struct{ disk.OS }{} // The node writes real files, but opens no Unix socket.
	}
	return cfg
}

// testLog shows the log of a test that fails.
type testLog struct{ t *testing.T }

func (l testLog) Write(p []byte) (int, error) {
	l.t.Log(strings.TrimRight(string(p), "\n"))
	return len(p), nil
}

func waitReady(t *testing.T, s *Server) {
	t.Helper()
	select {
	case <-s.Ready():
	case <-s.Done():
		t.Fatalf("node %s stopped before it was ready: %v", s.Name(), s.Err())
	case <-time.After(waitTimeout):
		t.Fatalf("node %s is not ready after %v", s.Name(), waitTimeout)
	}
}

// waitStartup waits until the node has checked its replicas. That check begins after [Server.Ready], and /readyz fails until it ends.
func waitStartup(t *testing.T, s *Server) {
	t.Helper()
	select {
	case <-s.startup.done:
	case <-s.Done():
		t.Fatalf("node %s stopped during its startup: %v", s.Name(), s.Err())
	case <-time.After(waitTimeout):
		t.Fatalf("node %s has not finished its startup after %v", s.Name(), waitTimeout)
	}
}

// eventually waits for a condition.
func eventually(t *testing.T, what string, f func() bool) {
	t.Helper()
	poll.Eventually(t, what, f)
}

// waitForLeader waits until all running nodes agree on a leader, and returns the leader's index.
func (c *testCluster) waitForLeader() (index int) {
	c.t.Helper()
	eventually(c.t, "a leader", func() bool {
		name := ""
		for _, s := range c.nodes {
			if s == nil {
				continue
			}
			if l := s.Leader(); l == "" || (name != "" && l != name) {
				return false
			} else {
				name = l
			}
		}
		for i, s := range c.nodes {
			if s != nil && s.Name() == name {
				index = i
				return true
			}
		}
		return false
	})
	return index
}

// anyFollower returns the index of a running node that is not the leader.
func (c *testCluster) anyFollower() int {
	leader := c.waitForLeader()
	for i, s := range c.nodes {
		if s != nil && i != leader {
			return i
		}
	}
	c.t.Fatal("the cluster has no running follower, want at least one")
	return 0
}

// killNode stops a node without a leadership transfer.
func (c *testCluster) killNode(i int) {
	c.t.Helper()
	if err := c.nodes[i].Close(); err != nil {
		c.t.Fatal(err)
	}
	c.nodes[i] = nil
}

func (c *testCluster) addressOf(i int) string { return c.nodes[i].ClientAddress() }

// checkGoroutines fails a test that leaks goroutines of the nodes. The check ignores the goroutines of stores, which take
// a second to end.
func checkGoroutines(t *testing.T) {
	before := runtime.NumGoroutine() - countStoreGoroutines()
	t.Cleanup(func() {
		deadline := time.Now().Add(waitTimeout)
		for runtime.NumGoroutine() > before && runtime.NumGoroutine()-countStoreGoroutines() > before {
			if time.Now().After(deadline) {
				buf := make([]byte, 1<<20)
				t.Errorf("the test leaked goroutines: there were %d before it, and there are %d after it:\n%s",
					before, runtime.NumGoroutine(), buf[:runtime.Stack(buf, true)])
				return
			}
			time.Sleep(5 * time.Millisecond)
		}
	})
}

// countStoreGoroutines counts the goroutines of stores that are open, or have just been closed.
func countStoreGoroutines() int {
	for size := 64 << 10; ; size *= 4 {
		buf := make([]byte, size)
		if n := runtime.Stack(buf, true); n < size {
			return bytes.Count(buf[:n], []byte("created by github.com/tidwall/buntdb.Open"))
		}
	}
}

func stopServer(t *testing.T, s *Server) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	if err := s.Stop(ctx); err != nil {
		t.Fatalf("stop %s: %v", s.Name(), err)
	}
}

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestLockIsGrantedSoonAfterLeaderIsPartitioned measures how soon a new lock can be acquired after the leader's network goes
// silent. No connection is closed or refused. Packets are dropped, so the other nodes notice only the missing heartbeats.
func TestLockIsGrantedSoonAfterLeaderIsPartitioned(t *testing.T) {
	tier.Require(t, tier.Release, "needs root for network namespaces")
	testenv.RequireIdle(t, "it measures failovers")
	const rounds = 11                         // About one failover in ten needs a second election timeout.
	const maxMedian = 1500 * time.Millisecond // The election timeout is 0.6 to 1.2 s.
	net := newBridgedNetwork(t, 3)
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: t.TempDir(), Hosts: net.hosts})
	if err != nil {
		t.Fatal(err)
	}
	closeAtCleanup(t, c)
	startAll(t, c)
	var took []time.Duration
	for i := range rounds {
		ctx := timeoutContext(t, time.Minute)
		if err := c.Healthy(ctx); err != nil {
			t.Fatal(err)
		}
		// A client that has just left a failed node waits longer for the next node; see sdk.Config.SilenceTimeout.
		session, err := dialCluster(t, c).NewSession(ctx, sdk.WithTTL(time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		leader, err := c.Leader(ctx)
		if err != nil {
			t.Fatal(err)
		}
		port := 0
		for j, n := range c.Nodes() {
			if n == leader {
				port = j
			}
		}
		// Acquire one lock first, so that the client has settled on its preferred node.
		if _, err := session.Lock(ctx, fmt.Sprintf("before/%d", i)); err != nil {
			t.Fatal(err)
		}
		net.setPortSilent(t, port, true)
		since := time.Now()
		_, err = session.Lock(ctx, fmt.Sprintf("silent/%d", i))
		took = append(took, time.Since(since))
		net.setPortSilent(t, port, false)
		if err != nil {
			t.Fatalf("round %d: Lock failed after the leader was partitioned: %v", i, err)
		}
		if err := session.Err(); err != nil {
			t.Errorf("round %d: the session ended with %v, want it to survive the leader's partition", i, err)
		}
	}
	t.Logf("from the silence of the leader's network to the next grant: median %v of %v", medianDuration(took), roundDurations(took))
	if got := medianDuration(took); got > maxMedian {
		t.Errorf("the median time to the next grant is %v, want at most %v", got, maxMedian)
	}
}

// bridgedNetwork is a set of network namespaces, each connected only to a port of one bridge.
type bridgedNetwork struct {
	hosts []cluster.Host
	ports []string
}

// newBridgedNetwork creates n namespaces that can reach each other and the test's namespace.
func newBridgedNetwork(t *testing.T, n int) *bridgedNetwork {
	t.Helper()
	testenv.RequireRoot(t, "it creates network namespaces")
	programs.Require(t, "ip", "bridge", "nsenter")
	id := os.Getpid() % 10000
	bridge := fmt.Sprintf("cnb%d", id)
	subnet := fmt.Sprintf("10.%d.%d", 200+id/250%50, id%250)
	if out, err := exec.Command("ip", "link", "add", bridge, "type", "bridge").CombinedOutput(); err != nil {
		testenv.SkipMissing(t, "cannot create a network bridge: run the test with CAP_NET_ADMIN: %v: %s", err, out)
	}
	t.Cleanup(func() { runIPCommand(t, "link", "del", bridge) })
	runIPCommand(t, "addr", "add", subnet+".1/24", "dev", bridge)
	runIPCommand(t, "link", "set", bridge, "up")
	b := &bridgedNetwork{}
	for i := range n {
		space, port := fmt.Sprintf("cnn%d-%d", id, i), fmt.Sprintf("cnp%d-%d", id, i)
		address := fmt.Sprintf("%s.%d", subnet, i+2)
		runIPCommand(t, "netns", "add", space)
		t.Cleanup(func() { runIPCommand(t, "netns", "del", space) })
		runIPCommand(t, "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", space)
		runIPCommand(t, "link", "set", port, "master", bridge, "up")
		runIPCommand(t, "-n", space, "addr", "add", address+"/24", "dev", "eth0")
		runIPCommand(t, "-n", space, "link", "set", "eth0", "up")
		runIPCommand(t, "-n", space, "link", "set", "lo", "up")
		// ip netns exec would copy all mounts, and so keep the disks of parallel tests mounted.
		b.hosts = append(b.hosts, cluster.Host{Address: address, Enter: []string{"nsenter", "--net=/run/netns/" + space}})
		b.ports = append(b.ports, port)
	}
	return b
}

// setPortSilent makes a port of the bridge drop every packet in both directions, or forward packets again.
func (b *bridgedNetwork) setPortSilent(t *testing.T, port int, silent bool) {
	t.Helper()
	state := "3" // forwarding
	if silent {
		state = "0" // disabled
	}
	if out, err := exec.Command("bridge", "link", "set", "dev", b.ports[port], "state", state).CombinedOutput(); err != nil {
		t.Fatalf("bridge link set dev %s state %s failed: %v: %s", b.ports[port], state, err, out)
	}
}

func runIPCommand(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
		t.Fatalf("ip %v failed: %v: %s", args, err, out)
	}
}

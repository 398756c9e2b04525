package bootstrap

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/memdisk"
	"github.com/conch-lock/conch/testkit/memnet"
	"github.com/conch-lock/conch/testkit/tier"
)

// testCluster is a set of nodes without clients. The nodes are not started initially.
type testCluster struct {
	t     *testing.T
	nodes []*node
}

func newTestCluster(t *testing.T, n int) *testCluster {
	f := &testCluster{t: t}
	way := memnet.New(memnet.Config{Latency: 300 * time.Microsecond, MeanJitter: 400 * time.Microsecond, ShortReads: true})
	for i := range n {
		x := newNode(way, fmt.Sprint("n", i+1), nil, 1, &logBuffer{}, t.Errorf)
		f.nodes = append(f.nodes, x)
	}
	f.setInitialCluster("n1", "n2", "n3")
	return f
}

// setInitialCluster sets --initial-cluster for the next start of all nodes.
func (f *testCluster) setInitialCluster(names ...string) {
	for _, x := range f.nodes {
		x.setMembers(names...)
	}
}

func (x *node) setMembers(names ...string) {
	x.members = nil
	for _, name := range names {
		x.members = append(x.members, coordinator.Member{Name: name, Peer: name + ":2"})
	}
}

func (f *testCluster) stopAll() {
	for _, x := range f.nodes {
		x.stopServer()
		x.closing.Wait()
	}
	time.Sleep(3 * time.Second) // Let the timers of the stopped servers fire.
}

// awaitReady waits until the nodes are ready, and returns how long that took.
func (f *testCluster) awaitReady(nodes ...*node) time.Duration {
	f.t.Helper()
	began := time.Now()
	for _, x := range nodes {
		select {
		case <-x.runningServer().Ready():
		case <-time.After(time.Minute):
			f.t.Fatalf("%s is not ready after a minute, want it ready; the error of its readiness check is %v; its log:\n%s",
				x.name, x.checkReady(), strings.Join(x.log.lines, ""))
		}
	}
	return time.Since(began)
}

// checkReady returns why a node is not ready, or nil.
func (x *node) checkReady() error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	return x.runningServer().CheckReady(ctx)
}

// expectWaiting fails the test unless a node reports for a minute that it is waiting for the given reason, and logs the reason once or
// twice.
func (f *testCluster) expectWaiting(x *node, why string) {
	f.t.Helper()
	for range 60 {
		time.Sleep(time.Second)
		if err := x.checkReady(); err == nil || !strings.Contains(err.Error(), why) {
			f.t.Fatalf("the readiness check of %s returned the error %v, want an error that contains %q", x.name, err, why)
		}
	}
	logged := 0
	for _, line := range x.log.lines {
		if strings.Contains(line, "waiting for peers to bootstrap") && strings.Contains(line, why) {
			logged++
		}
	}
	if logged < 1 || logged > 2 {
		f.t.Errorf("%s logged %d times in a minute that it is waiting for peers, want once or twice", x.name, logged)
	}
}

// leaders returns the set of leaders that the nodes follow. It contains the empty name if a node knows no leader.
func (f *testCluster) leaders() map[string]bool {
	leaders := map[string]bool{}
	for _, x := range f.nodes {
		leaders[x.runningServer().Leader()] = true
	}
	return leaders
}

// expectOneCell fails the test unless all nodes are ready and follow the same leader. A node stays ready during an election, so it
// first waits until each node knows a leader.
func (f *testCluster) expectOneCell() {
	f.t.Helper()
	f.awaitReady(f.nodes...)
	deadline := time.Now().Add(10 * time.Second)
	leaders := f.leaders()
	for leaders[""] && time.Now().Before(deadline) {
		time.Sleep(10 * time.Millisecond)
		leaders = f.leaders()
	}
	if leaders[""] || len(leaders) != 1 {
		f.t.Errorf("the nodes follow the set of leaders %#v (an empty name means none), want the same leader for all nodes", leaders)
	}
}

func withTestCluster(t *testing.T, f func(t *testing.T, f *testCluster)) {
	bubble.Test(t, func(t *testing.T) {
		nodes := newTestCluster(t, 3)
		defer nodes.stopAll()
		f(t, nodes)
	})
}

// TestBootstrapCompletesWhenLastNodeStarts checks that the cell bootstraps as soon as the last node starts, however late that is.
func TestBootstrapCompletesWhenLastNodeStarts(t *testing.T) {
	withTestCluster(t, func(t *testing.T, f *testCluster) {
		for _, i := range []int{1, 2, 0} {
			time.Sleep(7300 * time.Millisecond)
			f.nodes[i].startServer()
		}
		if took := f.awaitReady(f.nodes...); took > 500*time.Millisecond {
			t.Errorf("the nodes were ready %v after the last node started, want at most 500ms", took)
		}
		f.expectOneCell()
	})
}

// TestEditedMemberListBootstrapsNoSecondCluster starts a node that already has its own cell with a member list of three. The other
// nodes must not bootstrap a second cell of the same name.
func TestEditedMemberListBootstrapsNoSecondCluster(t *testing.T) {
	withTestCluster(t, func(t *testing.T, f *testCluster) {
		n1, n2, n3 := f.nodes[0], f.nodes[1], f.nodes[2]
		n1.setMembers("n1")
		n1.startServer()
		f.awaitReady(n1)
		n1.stopServer()
		n1.setMembers("n1", "n2", "n3")
		n2.startServer()
		n3.startServer()
		f.expectWaiting(n2, "waiting for n1 at n1:2: unreachable")
		n1.startServer()
		f.awaitReady(n1)
		for _, x := range []*node{n2, n3} {
			f.expectWaiting(x, "n1 already belongs to a cluster with the members n1, and this node is not a member")
		}
		if !strings.Contains(strings.Join(n1.log.lines, ""), `"initial_cluster":"n1, n2, n3","members":"n1"`) {
			t.Errorf("want a log line of n1 with initial_cluster \"n1, n2, n3\" and members \"n1\", got:\n%s",
				strings.Join(n1.log.lines, ""))
		}
		// Starting over repairs the cluster.
		n1.stopServer()
		n1.disk = memdisk.New()
		n1.startServer()
		f.expectOneCell()
	})
}

// TestNodeWithEmptyDiskStaysUnreadyUntilItsDataIsRestored checks that a node without its data directory waits while the other nodes
// continue, and rejoins when the directory is back.
func TestNodeWithEmptyDiskStaysUnreadyUntilItsDataIsRestored(t *testing.T) {
	withTestCluster(t, func(t *testing.T, f *testCluster) {
		for _, x := range f.nodes {
			x.startServer()
		}
		f.expectOneCell()
		n3 := f.nodes[2]
		n3.stopServer()
		kept := n3.disk
		n3.disk = memdisk.New()
		n3.startServer()
		f.expectWaiting(n3, "knows this node with a different data directory")
		f.awaitReady(f.nodes[:2]...)
		n3.stopServer()
		n3.disk = kept
		n3.startServer()
		f.expectOneCell()
	})
}

// TestBootstrapWaitsForEqualMemberLists checks that nodes do not bootstrap until their member lists are the same.
func TestBootstrapWaitsForEqualMemberLists(t *testing.T) {
	withTestCluster(t, func(t *testing.T, f *testCluster) {
		n3 := f.nodes[2]
		n3.setMembers("n1", "n3", "n4")
		for _, x := range f.nodes {
			x.startServer()
		}
		f.expectWaiting(f.nodes[0], "n3 has n1, n3, n4 in --initial-cluster, but this node has n1, n2, n3")
		n3.stopServer()
		n3.setMembers("n1", "n2", "n3")
		n3.startServer()
		f.expectOneCell()
	})
}

// TestBootstrapWaitsForMissingNodeUnlessExcluded checks that two of three nodes wait for the third node until --bootstrap-without names
// that node. The third node joins if it starts later.
func TestBootstrapWaitsForMissingNodeUnlessExcluded(t *testing.T) {
	withTestCluster(t, func(t *testing.T, f *testCluster) {
		n1, n2, n3 := f.nodes[0], f.nodes[1], f.nodes[2]
		n1.startServer()
		n2.startServer()
		f.expectWaiting(n1, "waiting for n3 at n3:2: unreachable; start it, or use --bootstrap-without n3")
		n1.stopServer()
		n1.bootstrapWithout = []string{"n3"}
		n1.startServer()
		f.awaitReady(n1, n2)
		// The third node starts while another node is down, so the cell needs its vote.
		n2.stopServer()
		n3.startServer()
		f.awaitReady(n1, n3)
		n2.startServer()
		f.expectOneCell()
	})
}

// TestLateNodeJoinsClusterWhoseDataLacksListOfBootstrapMembers covers two of three nodes that bootstrapped with a released binary, which
// writes no file of founders. The third node first starts after all nodes were upgraded.
func TestLateNodeJoinsClusterWhoseDataLacksListOfBootstrapMembers(t *testing.T) {
	withTestCluster(t, func(t *testing.T, f *testCluster) {
		n1, n2 := f.nodes[0], f.nodes[1]
		n1.bootstrapWithout = []string{"n3"}
		n1.startServer()
		n2.startServer()
		f.awaitReady(n1, n2)
		for _, x := range []*node{n1, n2} {
			x.stopServer()
			if err := x.disk.Remove("/data/cells/default/founders"); err != nil {
				t.Fatal(err)
			}
			x.startServer()
		}
		f.nodes[2].startServer()
		f.expectOneCell()
	})
}

// TestNodesFormOneClusterDespitePowerCutsDuringBootstrap cuts the power of nodes at any moment of the bootstrap, and checks that exactly
// one cell results.
func TestNodesFormOneClusterDespitePowerCutsDuringBootstrap(t *testing.T) {
	tier.Require(t, tier.CI, "bootstraps many clusters")
	for seed := range uint64(40) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withTestCluster(t, func(t *testing.T, f *testCluster) {
				rng := rand.New(rand.NewPCG(seed, 2))
				for _, x := range f.nodes {
					x.startServer()
				}
				for range 6 {
					time.Sleep(time.Duration(rng.IntN(12_000)) * time.Microsecond)
					x := f.nodes[rng.IntN(3)]
					x.killServer(true)
					x.closing.Wait()
					x.startServer()
				}
				f.expectOneCell()
			})
		})
	}
}

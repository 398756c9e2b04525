package raftnode

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/memdisk"
)

func TestClusterElectsLeaderAndReplicatesEntries(t *testing.T) {
	c := newSimCluster(t, 1, 3, smallTuning())
	l := c.waitForLeader()
	l.proposeValues(numberedValues("v", 100)...)
	c.waitAppliedEverywhere("v99")
	for _, n := range c.nodes {
		if want := numberedValues("v", 100); !slices.Equal(n.machine.values, want) {
			t.Errorf("node %v applied %q, want %q", n.id, n.machine.values, want)
		}
		if n != l && n.machine.leader != l.id {
			t.Errorf("node %v was told that node %v is the leader, want node %v", n.id, n.machine.leader, l.id)
		}
	}
}

func TestSingleVoterBecomesLeaderWithoutElectionTimeout(t *testing.T) {
	c := newSimCluster(t, 1, 1, smallTuning())
	// The leader syncs its vote and its first entry.
	if d := c.runUntil("a leader", time.Second, func() bool { return c.nodes[0].machine.leaderTerm != 0 }); d > 2*writeDuration {
		t.Errorf("the only voter became the leader after %v, want at most %v", d, 2*writeDuration)
	}
}

func TestSimulationWithSameSeedProducesSameHistory(t *testing.T) {
	history := func() uint64 {
		c := newSimCluster(t, 5, 3, smallTuning())
		c.loss = 0.05
		for i := range 20 {
			c.waitForLeader().proposeValues(fmt.Sprint("v", i))
			c.runFor(100 * time.Millisecond)
		}
		return c.trace.Sum64()
	}
	if a, b := history(), history(); a != b {
		t.Errorf("two runs with the same seed have the trace hashes %x and %x, want equal hashes", a, b)
	}
}

func TestLeaderStopsAfterFailedSync(t *testing.T) {
	c := newSimCluster(t, 10, 3, smallTuning())
	l := c.waitForLeader()
	var read error
	l.fs.Inject(memdisk.Fault{Kind: memdisk.OpSync})
	l.proposeValues("doomed")
	l.in.Reads = append(l.in.Reads, func(err error) { read = err })
	r := l.replica
	c.runUntil("the leader to stop", time.Second, func() bool { return !l.isUp() })
	first := l.err
	if _, err := r.Turn(c.now+time.Second, Inputs{}); !errors.Is(err, first) {
		t.Errorf("Turn after the failed sync returned the error %v, want the first error, %v", err, first)
	}
	if read == nil {
		t.Error("a pending read succeeded or got no response although the sync failed, want an error")
	}
	if l.machine.leaderTerm != 0 {
		t.Errorf("the node still leads in term %d after the failed sync, want it to have stepped down", l.machine.leaderTerm)
	}
	if !slices.Equal(l.machine.unknown, []string{"doomed"}) {
		t.Errorf("the proposals with an unknown outcome are %q, want only \"doomed\"", l.machine.unknown)
	}
	if slices.Contains(l.machine.values, "doomed") {
		t.Error("the entry \"doomed\" was applied although its sync failed, want it not applied")
	}
	c.waitForLeader().proposeValues("after")
	c.waitAppliedEverywhere("after")
}

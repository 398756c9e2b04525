package raftnode

import (
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cost"
	"github.com/conch-lock/conch/testkit/memdisk"
)

// newRestartedLeader returns a leader that was restarted after it had applied the values, and a stopped follower that lacks them.
func newRestartedLeader(t *testing.T, tuning Tuning, values []string) (c *simCluster, leader, behind *simNode) {
	c = newSimCluster(t, 67, 3, tuning)
	leader = c.waitForLeader()
	leader.proposeValues("first")
	c.waitAppliedEverywhere("first")
	behind = c.nodeByID(leader.id%3 + 1)
	behind.crashNode(memdisk.DropUnsynced(), true)
	leader.proposeValues(values...)
	c.waitAppliedEverywhere(values[len(values)-1])
	for _, n := range c.nodes {
		if n != behind {
			n.crashNode(memdisk.DropUnsynced(), true)
			n.startReplica()
		}
	}
	leader = c.waitForLeader()
	c.waitAppliedEverywhere(values[len(values)-1])
	return c, leader, behind
}

func TestRestartedReplicaKeepsNoEntryDataInMemory(t *testing.T) {
	const entry, entries = 64 << 10, 128
	c := newSimCluster(t, 65, 1, smallTuning())
	n := c.waitForLeader()
	n.machine.onApply = nil
	n.replica.cfg.Machine = sizedState{recordingMachine: n.machine, bytes: 1 << 30} // no snapshot becomes due
	for range entries {
		n.proposeValues(strings.Repeat("x", entry))
		c.runFor(10 * time.Millisecond)
	}
	n.crashNode(memdisk.DropUnsynced(), false)
	n.machine = nil

	before := cost.LiveBytes()
	n.startReplica()
	cost.AtMost(t, "the bytes of a replica with a log of 8 MiB", cost.LiveBytes()-before, 1<<20)
	n.machine.onApply = nil
	c.runUntil("the log to be replayed", 10*time.Second, func() bool { return len(n.machine.values) == entries })
}

func TestLaggingFollowerCatchesUpFromStoredEntries(t *testing.T) {
	c, leader, behind := newRestartedLeader(t, smallTuning(), numberedValues("v", 1000))
	behind.startReplica()
	leader.proposeValues("last")
	c.waitAppliedEverywhere("last")
	if behind.machine.restores != 1 || !slices.Equal(behind.machine.values, leader.machine.values) {
		t.Errorf("the follower restored %d snapshots and has %d values, want only its own snapshot, and the leader's %d values",
			behind.machine.restores, len(behind.machine.values), len(leader.machine.values))
	}
}

func TestStoredEntriesAreDroppedWithTheirSegments(t *testing.T) {
	tuning := smallTuning()
	tuning.SnapshotEntries = 400 // so few that all entries fit into the budget for trailing entries
	c, leader, behind := newRestartedLeader(t, tuning, numberedValues(strings.Repeat("v", 200), 300))
	for _, prefix := range []string{"a", "b"} { // After two snapshots, the old segments are removed.
		index := leader.replica.Status().Snapshot
		leader.proposeValues(numberedValues(prefix, 400)...)
		c.runUntil("a snapshot", 10*time.Second, func() bool { return leader.replica.Status().Snapshot > index })
	}
	behind.startReplica()
	leader.proposeValues("last")
	c.waitAppliedEverywhere("last")
	if leader.err != nil {
		t.Errorf("the leader stopped: %v", leader.err)
	}
}

func TestReplicaStopsIfStoredEntriesAreUnreadable(t *testing.T) {
	c, leader, _ := newRestartedLeader(t, smallTuning(), numberedValues("v", 10))
	leader.crashNode(memdisk.DropUnsynced(), true)
	leader.startReplica()
	leader.fs.Inject(memdisk.Fault{Kind: memdisk.OpRead, Nth: 1})
	c.runFor(5 * time.Second)
	if !errors.Is(leader.err, syscall.EIO) || len(leader.machine.values) > 0 {
		t.Errorf("the replica has the error %v and applied %d values, want EIO and no values", leader.err, len(leader.machine.values))
	}
}

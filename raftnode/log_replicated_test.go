package raftnode

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/memdisk"
)

func TestEntriesLeaveMemoryOnceEveryMemberHasThem(t *testing.T) {
	c := newSimCluster(t, 67, 3, Tuning{})
	c.waitForLeader().proposeValues("first", "second")
	c.waitAppliedEverywhere("second")
	c.runFor(time.Second)
	for _, n := range c.nodes {
		if kept := len(n.replica.log.entries); kept != 0 {
			t.Errorf("node %v keeps %d entries in memory, want none", n.id, kept)
		}
	}
}

// TestAbsentMemberCatchesUpFromLogOfNextLeader checks that followers, too, keep the entries that a member lacks.
func TestAbsentMemberCatchesUpFromLogOfNextLeader(t *testing.T) {
	c := newSimCluster(t, 68, 3, Tuning{})
	leader := c.waitForLeader()
	leader.proposeValues("first")
	c.waitAppliedEverywhere("first")
	c.runFor(time.Second)
	absent := c.nodes[(slices.Index(c.nodes, leader)+1)%3]
	absent.crashNode(memdisk.DropUnsynced(), false)
	for i := range 20 {
		leader.proposeValues(fmt.Sprint("missed ", i))
		c.runFor(time.Second)
	}
	leader.crashNode(memdisk.DropUnsynced(), false)
	absent.startReplica()
	c.waitForLeader().proposeValues("last")
	leader.startReplica()
	c.waitAppliedEverywhere("last")
	for _, n := range c.nodes {
		if index := n.replica.Status().Snapshot; index != firstIndex {
			t.Errorf("node %v has a snapshot at index %d, want none after the bootstrap", n.id, index)
		}
	}
}

func TestMemberThatNeedsDroppedEntriesGetsNewSnapshot(t *testing.T) {
	c := newSimCluster(t, 69, 3, Tuning{})
	leader := c.waitForLeader()
	absent := c.nodes[(slices.Index(c.nodes, leader)+1)%3]
	absent.crashNode(memdisk.DropUnsynced(), false)
	leader.proposeValues("missed")
	c.runFor(time.Second)
	dropped := leader.replica.applied.index
	leader.replica.log.compact(dropped)
	absent.startReplica()
	c.waitAppliedEverywhere("missed")
	if index := absent.replica.Status().Snapshot; index < dropped {
		t.Errorf("the member has a snapshot at index %d, want at least %d", index, dropped)
	}
}

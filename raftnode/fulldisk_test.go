package raftnode

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/memdisk"
)

// TestFollowerWithFullDiskVotesAndCatchesUp checks that a follower whose disk is too full for entries keeps running and voting, and catches
// up when there is space again.
func TestFollowerWithFullDiskVotesAndCatchesUp(t *testing.T) {
	c := newSimCluster(t, 60, 3, smallTuning())
	l := c.waitForLeader()
	f := c.nodeByID(l.id%3 + 1)
	f.fs.SetFreeSpace(0)
	for i := range 100 {
		l.proposeValues(fmt.Sprint(i, strings.Repeat("x", 1000)))
		c.runFor(100 * time.Millisecond)
	}
	if !f.isUp() {
		t.Fatalf("the follower with a full disk stopped with the error %v, want it to keep running", f.err)
	}
	if !f.replica.Status().Log.NoSpace {
		t.Fatal("the follower with a full disk has Status.Log.NoSpace = false, want true")
	}
	if all := len(l.machine.values); all != 100 {
		t.Fatalf("the leader applied %d values, want 100", all)
	}
	if have := len(f.machine.values); have == 0 || have > 50 {
		t.Fatalf("the follower with the full disk applied %d values, want 1 to 50", have)
	}

	// The full follower's vote counts, and the other follower becomes the leader once it has caught up.
	l.crashNode(memdisk.DropUnsynced(), true)
	third := c.nodeByID(f.id%3 + 1)
	c.runUntil("an election", 10*time.Second, func() bool { return third.replica.Status().Role == Leader })
	f.fs.SetFreeSpace(-1)
	c.waitForLeader().proposeValues("end")
	c.waitAppliedEverywhere("end")
	if f.replica.Status().Log.NoSpace {
		t.Error("the follower has Status.Log.NoSpace = true after space was freed, want false")
	}
}

// TestGroupResumesAfterAllDisksWereFull checks that the group stalls while all disks are full, and continues without a restart when there
// is space again.
func TestGroupResumesAfterAllDisksWereFull(t *testing.T) {
	c := newSimCluster(t, 61, 3, smallTuning())
	l := c.waitForLeader()
	for _, n := range c.nodes {
		n.fs.SetFreeSpace(0)
	}
	var acknowledged []string
	for i := range 100 {
		l.proposeValues(fmt.Sprint(i, strings.Repeat("x", 1000)))
		c.runFor(100 * time.Millisecond)
		acknowledged = slices.Clone(l.machine.values)
	}
	if n := len(acknowledged); n == 0 || n > 50 {
		t.Fatalf("%d values were committed on full disks, want 1 to 50", n)
	}
	if len(l.machine.dropped) == 0 {
		t.Fatal("no proposal was dropped while all disks were full, want at least one")
	}
	c.runFor(time.Minute)
	for _, n := range c.nodes {
		if !n.isUp() {
			t.Fatalf("node %v stopped with the error %v while its disk was full, want it to keep running", n.id, n.err)
		}
		n.fs.SetFreeSpace(-1)
	}
	c.runFor(2 * diskFullCheckInterval)
	c.waitForLeader().proposeValues("end")
	c.waitAppliedEverywhere("end")
	for _, n := range c.nodes {
		if !slices.Equal(n.machine.values[:len(acknowledged)], acknowledged) {
			t.Errorf("the first %d values of node %v differ from the acknowledged values, want them equal", len(acknowledged), n.id)
		}
	}
}

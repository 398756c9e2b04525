package raftnode

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/raftnode/wal"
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

// TestSnapshotIsPostponedWhileLogHasNoSpaceForItsMarker restarts a node whose active segment is used up. A restart discards the
// preallocated segment, and the disk then has space for a snapshot, but not for that segment.
func TestSnapshotIsPostponedWhileLogHasNoSpaceForItsMarker(t *testing.T) {
	c := newSimCluster(t, 65, 3, smallTuning())
	l := c.waitForLeader()
	l.proposeValues(numberedValues("v", 20)...)
	c.waitAppliedEverywhere("v19")
	c.runFor(2 * sealAfter)
	f := c.nodeByID(l.id%3 + 1)
	filler := wal.Batch{Mark: wal.Mark{Index: firstIndex, Term: firstTerm}, Sync: true}
	for log, frame := f.replica.log.disk.wal, 0; log.FreeBytes() >= frame; {
		before := log.FreeBytes()
		if err := log.Append(filler); err != nil {
			t.Fatal(err)
		}
		frame = before - log.FreeBytes()
	}
	f.crashNode(memdisk.DropUnsynced(), false)
	f.fs.SetHook(func(op memdisk.Op) error {
		if op.Kind == memdisk.OpWrite && strings.HasSuffix(op.Name, "next.tmp") {
			return errNoSpace
		}
		return nil
	})
	c.tuning = snapshotTuning()
	f.startReplica()
	c.runFor(time.Second)
	if !f.isUp() {
		t.Fatalf("the node stopped with the error %v, want it to postpone the snapshot", f.err)
	}
	f.fs.SetHook(nil)
	c.runUntil("a snapshot", 2*diskFullRetryDelay, func() bool { return f.replica.Status().Snapshot > firstIndex })
}

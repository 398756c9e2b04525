package raftnode

import (
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/raftnode/disk"
	"github.com/conch-lock/conch/testkit/memdisk"
)

// slowWrite is the extra time of a write to a slow disk. It is shorter than a tick, so no turn blocks on the write.
const slowWrite = 40 * time.Millisecond

// slowLeader returns the leader of an idle cluster, whose disk has just become slow.
func slowLeader(c *simCluster) *simNode {
	l := c.waitForLeader()
	c.runFor(2 * sealAfter)
	l.slow = slowWrite
	return l
}

// commitValue proposes a value, and returns the time until the node has applied it.
func (n *simNode) commitValue(value string) time.Duration {
	n.c.t.Helper()
	n.proposeValues(value)
	return n.c.runUntil("the commit of "+value, time.Second, func() bool { return slices.Contains(n.machine.values, value) })
}

// requireUnsynced fails the test unless the node has applied an entry that it has not synced.
func (n *simNode) requireUnsynced() {
	n.c.t.Helper()
	if s := n.replica.Status(); s.Applied <= s.Synced {
		n.c.t.Fatalf("node %v has applied entry %d and synced entry %d, want an applied entry that is not synced", n.id, s.Applied, s.Synced)
	}
}

func TestCommitWaitsForLeaderDiskOnlyIfQuorumNeedsIt(t *testing.T) {
	for _, tt := range []struct {
		voters, down int
		waits        bool
	}{
		{1, 0, true}, {2, 0, true}, {3, 0, false}, {3, 1, true}, {4, 0, false}, {4, 1, true}, {5, 1, false}, {5, 2, true},
	} {
		c := newSimCluster(t, 70, tt.voters, smallTuning())
		l := slowLeader(c)
		for i := range tt.down {
			c.nodeByID((l.id+NodeID(i))%NodeID(tt.voters)+1).crashNode(memdisk.DropUnsynced(), false)
		}
		for _, value := range numberedValues("v", 50) { // Most values are proposed while an earlier write is running.
			if took := l.commitValue(value); (tt.waits && took < slowWrite) || (!tt.waits && took > 3*time.Millisecond) {
				t.Fatalf("with %d of %d voters down, the commit of %s took %v; want it to wait for the leader's write of %v: %t",
					tt.down, tt.voters, value, took, slowWrite, tt.waits)
			}
		}
	}
}

func TestLearnerDoesNotReplaceLeaderDiskInQuorum(t *testing.T) {
	c := newSimCluster(t, 71, 1, snapshotTuning())
	c.addNode(2, nil)
	if err := c.waitForLeader().changeMembers(AddLearner, Member{ID: 2, Name: "n2", Address: "n2:1"}); err != nil {
		t.Fatal(err)
	}
	if took := slowLeader(c).commitValue("a"); took < slowWrite {
		t.Errorf("the only voter applied an entry after %v, want no earlier than its write of %v", took, slowWrite)
	}
}

// TestAppliedEntrySurvivesPowerCutBeforeLeaderSync restarts only the old leader, which has lost the entry, and one follower.
func TestAppliedEntrySurvivesPowerCutBeforeLeaderSync(t *testing.T) {
	for seed := range uint64(20) {
		c := newSimCluster(t, seed, 3, smallTuning())
		l := slowLeader(c)
		l.commitValue("acknowledged")
		applied := l.replica.Status().Applied
		for _, n := range c.nodes {
			n.crashNode(memdisk.DropUnsynced(), false)
		}
		l.slow = 0
		l.startReplica()
		if last := l.replica.Status().Last; last >= applied {
			t.Fatalf("seed %d: the old leader's log ends at %d, want it to lack entry %d", seed, last, applied)
		}
		c.nodeByID((l.id+NodeID(seed%2))%3 + 1).startReplica()
		c.waitAppliedEverywhere("acknowledged")
	}
}

// TestSnapshotMarkerWaitsForEntriesThatAreAppliedButNotSynced completes a snapshot while its last entry is queued behind a running write.
func TestSnapshotMarkerWaitsForEntriesThatAreAppliedButNotSynced(t *testing.T) {
	for _, powerCut := range []bool{false, true} {
		c := newSimCluster(t, 72, 3, snapshotTuning())
		l := slowLeader(c)
		before := l.replica.Status().Snapshot
		values := numberedValues("v", 12)
		for _, value := range values {
			l.commitValue(value)
		}
		if s := l.replica.Status(); s.Snapshot != before {
			t.Fatalf("the snapshot at entry %d is recorded while the log is synced up to entry %d", s.Snapshot, s.Synced)
		}
		w := l.replica.snapshots.writer
		if w == nil || w.source != nil {
			t.Fatalf("the snapshot in progress is %+v, want a complete file", w)
		}
		if synced := l.replica.Status().Synced; w.index <= synced {
			t.Fatalf("the snapshot is at entry %d, want it ahead of the synced entry %d", w.index, synced)
		}
		if !powerCut {
			c.runUntil("the marker", 3*slowWrite, func() bool { return l.isUp() && l.replica.Status().Snapshot == w.index })
		}
		l.crashNode(memdisk.DropUnsynced(), true)
		l.startReplica()
		if l.err != nil {
			t.Fatalf("with a power cut before the marker (%t), the restart failed: %v", powerCut, l.err)
		}
		c.waitAppliedEverywhere("v11")
		if !slices.Equal(l.machine.values, values) {
			t.Errorf("with a power cut before the marker (%t), the state is %q, want %q", powerCut, l.machine.values, values)
		}
	}
}

func TestMembershipChangeIsAppliedOnlyAfterLocalSync(t *testing.T) {
	c := newSimCluster(t, 73, 3, snapshotTuning())
	l, changes := slowLeader(c), 0
	l.replica.cfg.MembersChanged = func([]Member, []NodeID) {
		changes++
		if s := l.replica.Status(); s.Applied > s.Synced {
			t.Errorf("a membership change is applied with entry %d, and the log is synced only up to entry %d", s.Applied, s.Synced)
		}
	}
	c.addNode(4, nil)
	l.commitValue("before")
	l.requireUnsynced()
	if err := l.changeMembers(AddLearner, Member{ID: 4, Name: "n4", Address: "n4:1"}); err != nil || changes != 2 {
		t.Fatalf("adding a learner applied %d changes and returned the error %v, want 2 changes and no error", changes, err)
	}
	l.commitValue("after")
	l.requireUnsynced()
}

// TestClosedLeaderHasEveryAppliedEntryOnDisk checks that a recovery from a node that was stopped cleanly loses nothing that it applied.
func TestClosedLeaderHasEveryAppliedEntryOnDisk(t *testing.T) {
	c := newSimCluster(t, 74, 3, smallTuning())
	l := slowLeader(c)
	for i := range 3 {
		l.commitValue(fmt.Sprint(i))
	}
	l.requireUnsynced()
	applied, err := l.replica.Status().Applied, l.replica.Close()
	l.crashNode(memdisk.DropUnsynced(), false)
	l.startReplica()
	if err := errors.Join(err, l.err); err != nil {
		t.Fatal(err)
	}
	if last := l.replica.Status().Last; last != applied {
		t.Errorf("after Close, the log ends at entry %d, want the applied entry %d", last, applied)
	}
}

// readAsStopped copies the node's files into a data directory, and returns the state that a recovery reads from there.
func (n *simNode) readAsStopped() *recordingMachine {
	t := n.c.t
	t.Helper()
	dir := t.TempDir()
	_, err := openDataDir(disk.OS{}, dir, Identity{Cluster: 7, Node: n.id, Name: fmt.Sprint("n", n.id), Directory: 1}, 0)
	for _, from := range []string{path.Join("/data/g", logDirName), snapshotDir("/data/g")} {
		to := filepath.Join(dir, cellsDir, "default", path.Base(from))
		names, listErr := n.fs.List(from)
		err = errors.Join(err, listErr, os.MkdirAll(to, 0o700))
		for _, name := range names {
			data, readErr := n.fs.ReadFile(path.Join(from, name))
			err = errors.Join(err, readErr, os.WriteFile(filepath.Join(to, name), data, 0o600))
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	machine := &recordingMachine{}
	if _, _, err := ReadStopped(dir, 1, "default", machine); err != nil {
		t.Fatal(err)
	}
	return machine
}

// TestSurvivorWithHighestTermAndIndexHasAcknowledgedEntry checks the rule by which an operator chooses the node for a recovery. At the
// power cut, the leader has not synced the entry, and no follower knows that the entry is committed.
func TestSurvivorWithHighestTermAndIndexHasAcknowledgedEntry(t *testing.T) {
	c := newSimCluster(t, 75, 3, smallTuning())
	l := slowLeader(c)
	l.commitValue("acknowledged")
	for _, n := range c.nodes {
		n.crashNode(memdisk.DropUnsynced(), false)
	}
	leader, follower := l.readAsStopped(), c.nodeByID(l.id%3+1).readAsStopped()
	if slices.Contains(leader.values, "acknowledged") {
		t.Fatalf("the former leader has %q, want it to lack the acknowledged value", leader.values)
	}
	if follower.term != leader.term || follower.index <= leader.index {
		t.Errorf("the follower reports term %d and index %d, want the former leader's term %d and an index above %d",
			follower.term, follower.index, leader.term, leader.index)
	}
	if !slices.Contains(follower.values, "acknowledged") {
		t.Errorf("the follower has %q, want the acknowledged value", follower.values)
	}
}

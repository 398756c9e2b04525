package raftnode

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/raftnode/snapshot"
	"github.com/conch-lock/conch/testkit/memdisk"
)

func TestLaggingFollowerGetsSnapshot(t *testing.T) {
	c := newSimCluster(t, 11, 3, snapshotTuning())
	l := c.waitForLeader()
	behind := c.nodeByID(l.id%3 + 1)
	c.blockLinks(behind.id, 1, 2, 3)
	for i := range 50 {
		l.proposeValues(fmt.Sprint("v", i))
		c.runFor(20 * time.Millisecond)
	}
	if s := l.replica.Status(); s.First < 20 || s.Snapshot < 20 {
		t.Fatalf("the leader's first index is %d and its snapshot is at %d, want both at least 20", s.First, s.Snapshot)
	}
	c.unblockLinks()
	c.waitAppliedEverywhere("v49")
	if behind.machine.restores < 2 { // The first restore happens at startup.
		t.Errorf("the follower restored %d snapshots, want at least 2", behind.machine.restores)
	}
	if want := numberedValues("v", 50); !slices.Equal(behind.machine.values, want) {
		t.Errorf("after the snapshot, the follower has %q, want %q", behind.machine.values, want)
	}
	c.runUntil("the leader to release its snapshot holds", 5*time.Second, func() bool { return len(l.replica.snapshotSends.holds) == 0 })
	// The follower restarts from the snapshot that it received.
	behind.crashNode(memdisk.DropUnsynced(), true)
	behind.startReplica()
	if behind.err != nil {
		t.Fatalf("the follower does not restart from the received snapshot: %v", behind.err)
	}
	c.waitForLeader().proposeValues("again")
	c.waitAppliedEverywhere("again")
	if want := append(numberedValues("v", 50), "again"); !slices.Equal(behind.machine.values, want) {
		t.Errorf("after the restart, the follower has %q, want %q", behind.machine.values, want)
	}
}

// TestSnapshotIsResentAfterFailedTransfer checks that the leader resends a snapshot that did not arrive.
func TestSnapshotIsResentAfterFailedTransfer(t *testing.T) {
	c := newSimCluster(t, 13, 3, snapshotTuning())
	l := c.waitForLeader()
	behind := c.nodeByID(l.id%3 + 1)
	c.blockLinks(behind.id, 1, 2, 3)
	for i := range 50 {
		l.proposeValues(fmt.Sprint("v", i))
		c.runFor(20 * time.Millisecond)
	}
	l.failSnapshots = 2
	c.unblockLinks()
	c.waitAppliedEverywhere("v49")
	if l.failSnapshots != 0 {
		t.Errorf("%d of the 2 injected snapshot failures were not triggered, want 0", l.failSnapshots)
	}
}

func TestDamagedSnapshotStreamIsRejected(t *testing.T) {
	c := newSimCluster(t, 16, 1, snapshotTuning())
	n := c.waitForLeader()
	n.proposeValues(numberedValues("value", 40)...)
	c.runUntil("a snapshot", 5*time.Second, func() bool { return n.replica.Status().Snapshot > 20 })
	m, content := n.snapshotStream(t)
	spool := func(m *raftpb.Message, content []byte) error {
		fs := newSpoolDisk(t)
		_, err := Spool(fs, spoolDir, 7, 1, m, bytes.NewReader(content))
		if left, _ := fs.List(snapshotDir(spoolDir)); err != nil && len(left) > 0 {
			t.Errorf("the rejected snapshot left the files %v, want none", left)
		}
		return err
	}
	if err := spool(m, content); err != nil {
		t.Fatalf("Spool rejected the intact stream: %v", err)
	}
	for i := range content {
		bad := slices.Clone(content)
		bad[i] ^= 4
		if err := spool(m, bad); !errors.Is(err, errIncompleteSnapshot) {
			t.Fatalf("with byte %d of %d changed, Spool returned the error %v, want %v", i, len(content), err, errIncompleteSnapshot)
		}
		if err := spool(m, content[:i]); !errors.Is(err, errIncompleteSnapshot) {
			t.Fatalf("with only %d of %d bytes, Spool returned the error %v, want %v", i, len(content), err, errIncompleteSnapshot)
		}
	}
	other := proto.CloneOf(m)
	*other.Snapshot.Metadata.Index++
	if err := spool(other, content); !errors.Is(err, errIncompleteSnapshot) {
		t.Errorf("with the content of another snapshot, Spool returned the error %v, want %v", err, errIncompleteSnapshot)
	}
}

const spoolDir = "/g"

// newSpoolDisk returns a disk on which Spool can receive a snapshot for the replica in spoolDir.
func newSpoolDisk(t testing.TB) *memdisk.Disk {
	t.Helper()
	fs := memdisk.New()
	if err := fs.MkdirAll(snapshotDir(spoolDir)); err != nil {
		t.Fatal(err)
	}
	return fs
}

// TestReceivedSnapshotDoesNotDisturbLocalSnapshotOfSameIndex checks that a snapshot from the leader and a local snapshot that is being
// written for the same index do not interfere with each other.
func TestReceivedSnapshotDoesNotDisturbLocalSnapshotOfSameIndex(t *testing.T) {
	tuning := snapshotTuning()
	tuning.SnapshotEntries = 1 << 40
	c := newSimCluster(t, 18, 3, tuning)
	l := c.waitForLeader()
	n := c.nodeByID(l.id%3 + 1)
	l.proposeValues(numberedValues("v", 40)...)
	c.waitAppliedEverywhere("v39")
	c.runUntil("the follower to catch up", 5*time.Second, func() bool { return n.replica.applied.index == l.replica.applied.index })
	index := l.replica.applied.index
	if err := l.replica.snapshots.begin(c.now); err != nil {
		t.Fatal(err)
	}
	c.runUntil("the leader's snapshot", 5*time.Second, func() bool { return l.replica.Status().Snapshot == index })
	if n.replica.applied.index != index {
		t.Fatalf("the follower's applied index is %d, want %d", n.replica.applied.index, index)
	}
	if err := n.replica.snapshots.begin(c.now); err != nil {
		t.Fatal(err)
	}
	m, content := l.snapshotStream(t)
	m.To = new(uint64(n.id))
	path, err := Spool(n.fs, "/data/g", 7, 1, m, strings.NewReader(string(content)))
	if err != nil {
		t.Fatal(err)
	}
	n.in.Snapshots = append(n.in.Snapshots, ReceivedSnapshot{From: l.id, Message: m, Path: path})
	n.due = c.now
	c.runUntil("the node's own snapshot", 5*time.Second, func() bool { return !n.isUp() || n.replica.Status().Snapshot == index })
	if !n.isUp() {
		t.Fatalf("the follower stopped with the error %v after it received the snapshot, want it to keep running", n.err)
	}
	file, err := snapshot.Open(n.fs, n.replica.snapshots.files[0].path)
	if err == nil {
		_, err = io.Copy(io.Discard, file)
	}
	if err != nil {
		t.Errorf("the follower's snapshot cannot be read: %v", err)
	}
	if names, _ := n.fs.List("/data/g/snapshots"); slices.ContainsFunc(names, func(s string) bool { return strings.HasSuffix(s, ".tmp") }) {
		t.Errorf("the snapshot directory holds %v, want no temporary file", names)
	}
}

// TestSnapshotIsRetriedAfterFullDisk checks that a snapshot is retried if its final sync fails because the disk is full.
func TestSnapshotIsRetriedAfterFullDisk(t *testing.T) {
	tuning := snapshotTuning()
	tuning.SnapshotEntries, tuning.SnapshotBytes = 1<<40, 4<<10
	c := newSimCluster(t, 19, 1, tuning)
	l := c.waitForLeader()
	l.fs.Inject(memdisk.Fault{Kind: memdisk.OpSync, Name: ".snap.tmp", Err: errNoSpace})
	for i := 0; !l.replica.snapshots.diskFull; i++ {
		if i == 1000 {
			t.Fatal("no snapshot attempt hit the injected full disk within 1000 entries, want one")
		}
		l.proposeValues(fmt.Sprintf("v%d %x", i, make([]byte, 100)))
		c.runFor(10 * time.Millisecond)
	}
	before := l.replica.Status().Snapshot
	c.runUntil("a snapshot", 2*diskFullRetryDelay, func() bool { return l.replica.Status().Snapshot > before })
}

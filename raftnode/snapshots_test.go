package raftnode

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/testkit/memdisk"
)

// snapshotNode is a single node that takes snapshots of a few pieces on request. The node's background work is queued in
// the field background.
type snapshotNode struct {
	*Replica
	fs         *memdisk.Disk
	machine    *recordingMachine
	background []func()
	now        time.Duration
}

func newSnapshotNode(t *testing.T, pause time.Duration, syncEvery int64) *snapshotNode {
	t.Helper()
	k := &snapshotNode{fs: memdisk.New(), machine: &recordingMachine{}}
	tuning := smallTuning()
	tuning.SnapshotBytes, tuning.SnapshotPause, tuning.SnapshotSync = 10<<20, pause, syncEvery
	var err error
	k.Replica, err = NewReplica(ReplicaConfig{
		Cluster:    7,
		Group:      1,
		Node:       1,
		FS:         k.fs,
		Dir:        "/data/g",
		Initial:    []Member{{ID: 1, Name: "n1", Address: "n1:1"}},
		Machine:    k.machine,
		Outbox:     &simNode{c: &simCluster{t: t}, id: 1},
		Background: func(f func()) { k.background = append(k.background, f) },
		Tuning:     tuning,
		Rand:       rand.New(rand.NewPCG(1, 2)),
		Logger:     zerolog.Nop(),
	})
	if err != nil {
		t.Fatal(err)
	}
	for k.machine.leaderTerm == 0 {
		k.runTurn(t, 50*time.Millisecond)
	}
	for range 8 {
		k.machine.queue = append(k.machine.queue, []byte(strings.Repeat("x", snapshotChunkBytes)))
	}
	for len(k.machine.values) < 8 {
		k.runTurn(t, time.Millisecond)
	}
	k.snapshots.bytesSinceSnapshot = 0
	if err := k.snapshots.begin(k.now); err != nil {
		t.Fatal(err)
	}
	return k
}

func (k *snapshotNode) runTurn(t *testing.T, later time.Duration) Outputs {
	t.Helper()
	k.now += later
	out, err := k.Turn(k.now, Inputs{})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// runBackground runs the queued background work.
func (k *snapshotNode) runBackground() {
	work := k.background
	k.background = nil
	for _, f := range work {
		f()
	}
}

func (k *snapshotNode) hasTemporaryFile(t *testing.T) bool {
	t.Helper()
	names, err := k.fs.List("/data/g/snapshots")
	if err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(names, func(s string) bool { return strings.HasSuffix(s, ".tmp") })
}

// TestPauseBetweenSnapshotChunksShrinksAsLogGrows checks that the replica pauses between two chunks of a snapshot, and schedules no turn
// before the pause is over. The pause gets shorter as the next snapshot gets closer.
func TestPauseBetweenSnapshotChunksShrinksAsLogGrows(t *testing.T) {
	const pause = 10 * time.Millisecond
	k := newSnapshotNode(t, pause, 1<<30)
	out := k.runTurn(t, 0)
	one := k.snapshots.writer.unsyncedBytes
	if one == 0 {
		t.Fatal("the first Turn call wrote 0 bytes of the snapshot, want one chunk")
	}
	for range 5 {
		if out.Busy || out.Next != k.now+pause {
			t.Fatalf("Turn returned Next=%v and Busy=%t, want %v and false", out.Next, out.Busy, k.now+pause)
		}
		out = k.runTurn(t, 0)
		if k.snapshots.writer.unsyncedBytes != one {
			t.Fatalf("the snapshot has %d bytes during the pause, want still %d", k.snapshots.writer.unsyncedBytes, one)
		}
	}
	k.snapshots.bytesSinceSnapshot = k.snapshots.logBudget() * 3 / 4
	out = k.runTurn(t, pause)
	if k.snapshots.writer.unsyncedBytes <= one {
		t.Fatalf("the snapshot has %d bytes after the pause, want more than %d", k.snapshots.writer.unsyncedBytes, one)
	}
	if want := k.now + pause/2; out.Next != want {
		t.Errorf("with three quarters of the log budget used, the next chunk is due at %v, want %v", out.Next, want)
	}
	k.snapshots.bytesSinceSnapshot = 2 * k.cfg.Tuning.SnapshotBytes
	out = k.runTurn(t, pause)
	if !out.Busy {
		t.Errorf("the next chunk waits until %v although the next snapshot is due, want no pause", out.Next)
	}
}

// TestLargeSnapshotIsSyncedPeriodically checks that a large snapshot is synced periodically in the background, and that writing continues
// after each sync.
func TestLargeSnapshotIsSyncedPeriodically(t *testing.T) {
	k := newSnapshotNode(t, -1, 3*snapshotChunkBytes)
	syncs := 0
	for k.snapshots.writer != nil {
		out := k.runTurn(t, 0)
		if k.snapshots.writer != nil && k.snapshots.writer.syncing != nil {
			syncs++
			out = k.runTurn(t, 0)
			if out.Busy {
				t.Fatal("the replica is busy while it waits for the snapshot's sync, want it to be idle")
			}
			k.runBackground()
		}
		if syncs > 100 {
			t.Fatal("the snapshot is not finished after 100 syncs")
		}
	}
	if syncs < 3 {
		t.Errorf("a snapshot of eight chunks was synced %d times, want at least 3", syncs)
	}
	if k.Status().Snapshot != k.applied.index {
		t.Errorf("the newest snapshot is at index %d, want %d", k.Status().Snapshot, k.applied.index)
	}
}

// TestSnapshotSyncDoesNotEndPauseBetweenChunks checks that the pause between two chunks of a snapshot continues during and after a
// background sync.
func TestSnapshotSyncDoesNotEndPauseBetweenChunks(t *testing.T) {
	const pause = 10 * time.Millisecond
	k := newSnapshotNode(t, pause, 1)
	k.runTurn(t, 0)
	k.runBackground()
	out := k.runTurn(t, pause/2)
	if want := k.now + pause/2; out.Busy || out.Next != want {
		t.Errorf("Turn returned Next=%v and Busy=%t, want %v and false", out.Next, out.Busy, want)
	}
	if k.snapshots.writer.syncing != nil {
		t.Error("the snapshot writer still records a running sync after the sync has finished, want none")
	}
}

// TestSnapshotAbortedDuringSyncLeavesNoFile checks that a snapshot that is aborted during a background sync leaves no file, whether or not
// the sync has finished.
func TestSnapshotAbortedDuringSyncLeavesNoFile(t *testing.T) {
	for _, ended := range []bool{false, true} {
		k := newSnapshotNode(t, -1, 1)
		k.runTurn(t, 0)
		if k.snapshots.writer.syncing == nil {
			t.Fatal("no background sync is running after the first chunk, want one")
		}
		if ended {
			k.runBackground()
		}
		k.snapshots.abort()
		k.runBackground()
		if k.hasTemporaryFile(t) || k.snapshots.writer != nil {
			t.Errorf("after the abort (sync finished=%t), temporary file exists = %t and writer exists = %t, want false for both",
				ended, k.hasTemporaryFile(t), k.snapshots.writer != nil)
		}
	}
}

// TestFailedSnapshotSyncIsFatalUnlessDiskIsFull checks that a full disk during an intermediate sync postpones the snapshot, as it does
// during the final sync. Any other error stops the node.
func TestFailedSnapshotSyncIsFatalUnlessDiskIsFull(t *testing.T) {
	for _, failure := range []error{syscall.ENOSPC, syscall.EIO} {
		k := newSnapshotNode(t, -1, 1)
		k.runTurn(t, 0)
		k.fs.SetHook(func(op memdisk.Op) error {
			if op.Kind == memdisk.OpSync {
				return failure
			}
			return nil
		})
		k.runBackground()
		k.fs.SetHook(nil)
		_, err := k.Turn(k.now, Inputs{})
		if failure == syscall.ENOSPC {
			if err != nil {
				t.Fatalf("Turn after a snapshot sync on a full disk returned the error %v, want no error", err)
			}
		} else if !errors.Is(err, failure) {
			t.Fatalf("Turn after a failed snapshot sync returned the error %v, want %v", err, failure)
		}
		if k.hasTemporaryFile(t) || k.snapshots.writer != nil {
			t.Errorf("after the sync failed with %q, temporary file exists = %t and writer exists = %t, want false for both",
				failure, k.hasTemporaryFile(t), k.snapshots.writer != nil)
		}
	}
}

func TestFullDiskPostponesSnapshot(t *testing.T) {
	c := newSimCluster(t, 15, 1, snapshotTuning())
	n := c.waitForLeader()
	n.fs.Inject(memdisk.Fault{Kind: memdisk.OpWrite, Name: "snapshots", Err: errNoSpace, Always: true})
	n.proposeValues(numberedValues("v", 40)...)
	c.runFor(5 * time.Second)
	if !n.isUp() {
		t.Fatalf("the replica stopped with the error %v when its snapshot hit a full disk, want it to keep running", n.err)
	}
	if s := n.replica.Status(); s.Snapshot != firstIndex {
		t.Fatalf("the newest snapshot on a full disk is at index %d, want still %d", s.Snapshot, firstIndex)
	}
	n.fs.ClearFaults()
	c.runUntil("a snapshot", time.Minute, func() bool { return n.replica.Status().Snapshot > firstIndex })
}

// TestNodeKeepsRunningIfSnapshotIsDueDuringReplayFromOlderSnapshot covers a node that has lost its newest snapshot and restarts from the
// previous snapshot. While it replays the log, it must take no snapshot below the log's snapshot mark, because the log does not let its
// mark move backwards.
func TestNodeKeepsRunningIfSnapshotIsDueDuringReplayFromOlderSnapshot(t *testing.T) {
	tuning := snapshotTuning()
	tuning.SegmentBytes, tuning.SnapshotEntries = 1<<20, 25
	c := newSimCluster(t, 19, 1, tuning)
	n := c.waitForLeader()
	for _, v := range numberedValues(strings.Repeat("x", 100<<10), 60) { // a turn applies about 1 MiB
		n.proposeValues(v)
		c.runFor(100 * time.Millisecond)
	}
	newest, mark := n.replica.snapshots.files[0], n.replica.log.disk.Stats().Base
	n.crashNode(memdisk.KeepUnsynced(), false)
	if err := n.fs.FlipBit(newest.path, 200, 3); err != nil {
		t.Fatal(err)
	}
	c.tuning.SnapshotEntries = 2
	n.startReplica()
	turns := 0
	for ; n.isUp() && n.replica.applied.index < mark; turns++ {
		c.runNextEvent()
	}
	if turns < 2 {
		t.Fatalf("replaying the log up to its snapshot index took %d steps, want at least 2, so that a snapshot is due during the replay",
			turns)
	}
	c.runUntil("a snapshot after the mark", time.Second, func() bool { return !n.isUp() || n.replica.snapshots.files[0].index > mark })
	if !n.isUp() {
		t.Errorf("the node stopped with the error %v during or after the log replay, want it to keep running", n.err)
	}
}

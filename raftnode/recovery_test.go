package raftnode

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/memdisk"
	"github.com/conch-lock/conch/testkit/tier"
)

// snapshotTuning returns a tuning that takes snapshots very often, and keeps few log entries.
func snapshotTuning() Tuning {
	t := smallTuning()
	t.SnapshotEntries, t.TrailingEntries, t.SnapshotSlices, t.SnapshotPause = 10, 3, 1, -1
	return t
}

func TestSnapshotsAtSameIndexAreIdenticalOnAllReplicas(t *testing.T) {
	c := newSimCluster(t, 12, 3, snapshotTuning())
	l := c.waitForLeader()
	for i := range 30 {
		l.proposeValues(fmt.Sprint("v", i))
		c.runFor(100 * time.Millisecond)
	}
	files := map[string]string{}
	compared := 0
	for _, n := range c.nodes {
		if len(n.replica.snapshots.files) != maxRetainedSnapshots {
			t.Errorf("node %v keeps %d snapshots, want %d", n.id, len(n.replica.snapshots.files), maxRetainedSnapshots)
		}
		for _, f := range n.replica.snapshots.files {
			b, err := n.fs.ReadFile(f.path)
			if err != nil {
				t.Fatal(err)
			}
			if other, seen := files[f.path]; seen {
				compared++
				if other != string(b) {
					t.Errorf("the snapshot %s of node %v differs from the same snapshot of another node, want identical bytes",
						f.path, n.id)
				}
			}
			files[f.path] = string(b)
		}
	}
	if compared == 0 {
		t.Error("no two replicas had a snapshot at the same index, want at least one pair to compare")
	}
}

func TestRestartUsesPreviousSnapshotIfNewestIsCorrupt(t *testing.T) {
	c := newSimCluster(t, 13, 1, snapshotTuning())
	n := c.waitForLeader()
	// The values are large enough to fill several log segments.
	want := numberedValues(strings.Repeat("x", 3000), 35)
	for _, v := range want {
		n.proposeValues(v)
		c.runFor(100 * time.Millisecond)
	}
	if names, err := n.fs.List("/data/g/log"); err != nil || slices.Contains(names, "0000000000000001.wal") {
		t.Fatalf("listing the log returned %q and the error %v, want no 0000000000000001.wal and no error", names, err)
	}
	files := slices.Clone(n.replica.snapshots.files)
	if len(files) != 2 {
		t.Fatalf("the node keeps %d snapshots, want 2", len(files))
	}
	n.crashNode(memdisk.KeepUnsynced(), false)
	if err := n.fs.FlipBit(files[0].path, 200, 3); err != nil {
		t.Fatal(err)
	}
	n.startReplica()
	if n.err != nil {
		t.Fatalf("the node does not start from the intact older snapshot: %v", n.err)
	}
	c.waitForLeader()
	if !slices.Equal(n.machine.values, want) {
		t.Errorf("the %d restored values differ from the %d proposed values, want them equal", len(n.machine.values), len(want))
	}
	// If both snapshots are corrupt, the start fails with an error that names the files. The node may have taken a new snapshot in the
	// meantime.
	c.runFor(time.Second)
	files = slices.Clone(n.replica.snapshots.files)
	n.crashNode(memdisk.KeepUnsynced(), false)
	for _, f := range files {
		if b, err := n.fs.ReadFile(f.path); err == nil {
			b[len(b)-50] ^= 1
			_ = n.fs.WriteFile(f.path, b)
		}
	}
	n.startReplica()
	if n.err == nil || !strings.Contains(n.err.Error(), files[1].path) {
		t.Errorf("the start without an intact snapshot returned the error %v, want an error that names %s", n.err, files[1].path)
	}
}

// TestReplicaKeepsAppliedEntriesAfterCrashAtAnyDiskOperation cuts the power at every disk operation, and loses all or part of the
// unsynced data. The replica must restart, and must not lose any applied entry.
func TestReplicaKeepsAppliedEntriesAfterCrashAtAnyDiskOperation(t *testing.T) {
	survivals := map[string]func(*rand.Rand) memdisk.Survival{
		"drop": func(*rand.Rand) memdisk.Survival { return memdisk.DropUnsynced() },
		"some": memdisk.KeepSome,
		"tear": memdisk.TearLast,
	}
	for name, survival := range survivals {
		t.Run(name, func(t *testing.T) {
			points := 0
			for at := uint64(1); ; at++ {
				if !crashAt(t, at, survival(rand.New(rand.NewPCG(at, 3)))) {
					break
				}
				points++
			}
			if points < 100 {
				t.Errorf("%d crash points were tried, want at least 100", points)
			}
			t.Logf("%d crash points", points)
		})
	}
}

// crashAt runs a single-node group until the disk operation with the given number, simulates a power cut there, and
// restarts the node. The result is false if the run ends before that operation.
func crashAt(t *testing.T, at uint64, survival memdisk.Survival) bool {
	t.Helper()
	c := newSimCluster(t, 14, 1, snapshotTuning())
	n := c.nodes[0]
	// The node has already bootstrapped, so it starts again on a new disk that will crash.
	n.fs = memdisk.New()
	c.committed = map[uint64]string{}
	crashed := false
	n.fs.SetHook(func(op memdisk.Op) error {
		if op.Seq == at {
			crashed = true
			n.fs.Crash(survival)
			return memdisk.ErrCrashed
		}
		return nil
	})
	n.startReplica()
	for i := 0; i < 25 && n.isUp() && !crashed; i++ {
		n.proposeValues(fmt.Sprint("v", i))
		for end := c.now + 60*time.Millisecond; c.now < end && n.isUp() && !crashed; {
			c.runNextEvent()
		}
	}
	if !crashed {
		return false
	}
	applied := slices.Clone(n.machine.values)
	n.fs.SetHook(nil)
	n.startReplica()
	if n.err != nil {
		t.Fatalf("crash at operation %d: the replica does not start: %v", at, n.err)
	}
	if s := n.replica.Status(); s.Snapshot > s.Log.Base {
		t.Fatalf("crash at operation %d: the replica uses the snapshot at index %d, want at most the WAL's snapshot index, %d",
			at, s.Snapshot, s.Log.Base)
	}
	c.waitForLeader()
	if len(n.machine.values) < len(applied) || !slices.Equal(n.machine.values[:len(applied)], applied) {
		t.Fatalf("crash at operation %d: the values after the restart are %q, want them to start with %q", at, n.machine.values, applied)
	}
	n.proposeValues("after")
	c.waitAppliedEverywhere("after")
	return true
}

// TestReplicasAgreeUnderRandomFaults crashes nodes at random operations, breaks connections, drops, duplicates and delays messages, and
// compacts the logs constantly. No two replicas may ever apply different entries, and all replicas must make progress in the end.
func TestReplicasAgreeUnderRandomFaults(t *testing.T) {
	seeds := uint64(30)
	if !tier.Includes(tier.CI) {
		seeds = 5
	}
	for seed := range seeds {
		runRandomFaults(t, seed)
	}
}

func runRandomFaults(t *testing.T, seed uint64) {
	c := newSimCluster(t, seed, 3+2*int(seed%2), snapshotTuning())
	c.loss = 0.03
	var acknowledged []string
	for i := range 150 {
		for _, n := range c.nodes {
			if n.isUp() && n.machine.leaderTerm != 0 {
				n.proposeValues(fmt.Sprintf("s%d-%d-%v", seed, i, n.id))
			}
		}
		c.runFor(time.Duration(c.rng.Int64N(int64(60 * time.Millisecond))))
		for _, n := range c.nodes {
			if n.isUp() && len(n.machine.values) > len(acknowledged) {
				acknowledged = slices.Clone(n.machine.values)
			}
			if !n.isUp() && n.err != nil && c.rng.IntN(4) == 0 {
				n.startReplica()
				if n.err != nil && !errors.Is(n.err, memdisk.ErrCrashed) {
					t.Fatalf("seed %d: node %v does not start: %v", seed, n.id, n.err)
				}
			}
		}
		switch n := c.nodes[c.rng.IntN(len(c.nodes))]; c.rng.IntN(12) {
		case 0:
			if n.isUp() {
				n.crashNode(memdisk.KeepSome(c.rng), c.rng.IntN(2) == 0)
			}
		case 1:
			if n.isUp() { // The node crashes in the middle of its next work.
				left := c.rng.IntN(30)
				n.fs.SetHook(func(memdisk.Op) error {
					left--
					if left < 0 {
						n.fs.Crash(memdisk.TearLast(c.rng))
						n.fs.SetHook(nil)
						return memdisk.ErrCrashed
					}
					return nil
				})
			}
		case 2:
			c.blockLinks(n.id, c.nodes[c.rng.IntN(len(c.nodes))].id)
		case 3:
			other := c.nodes[c.rng.IntN(len(c.nodes))]
			c.blocked[[2]NodeID{n.id, other.id}] = true
		case 4, 5:
			c.unblockLinks()
		case 6:
			n.paused = !n.paused
		}
	}
	c.unblockLinks()
	c.loss = 0
	for _, n := range c.nodes {
		n.paused = false
		n.fs.SetHook(nil)
		if n.isUp() && len(n.in.Messages) > 100 {
			n.in.Messages = n.in.Messages[:100]
		}
		n.due = c.now
		if !n.isUp() {
			n.startReplica()
			if n.err != nil {
				t.Fatalf("seed %d: node %v does not start: %v", seed, n.id, n.err)
			}
		}
	}
	c.runFor(3 * time.Second)
	for _, n := range c.nodes {
		if !n.isUp() {
			n.startReplica()
		}
	}
	c.waitForLeader().proposeValues("end")
	c.waitAppliedEverywhere("end")
	for _, n := range c.nodes {
		if !slices.Equal(n.machine.values[:len(acknowledged)], acknowledged) {
			t.Fatalf("seed %d: node %v has the values %q, want them to start with the values applied earlier, %q",
				seed, n.id, n.machine.values, acknowledged)
		}
	}
}

package raftnode

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/raftnode/disk"
	"github.com/conch-lock/conch/raftnode/snapshot"
	"github.com/conch-lock/conch/testkit/memdisk"
)

// snapshotDamages lists ways to damage the snapshots of a replica, which are given newest first.
var snapshotDamages = map[string]func(fs disk.FS, files []snapshotFile) error{
	"corrupt header": func(fs disk.FS, files []snapshotFile) error {
		return flipByte(fs, files[0].path, func(int64) int64 { return 20 })
	},
	"corrupt content": func(fs disk.FS, files []snapshotFile) error {
		return flipByte(fs, files[0].path, func(size int64) int64 { return size - 60 })
	},
	"emptied": func(fs disk.FS, files []snapshotFile) error {
		f, err := fs.Create(files[0].path)
		if err != nil {
			return err
		}
		return f.Close()
	},
	"all deleted": func(fs disk.FS, files []snapshotFile) error {
		return errors.Join(fs.Remove(files[0].path), fs.Remove(files[1].path))
	},
	"replaced by the older snapshot": func(fs disk.FS, files []snapshotFile) error { return fs.Rename(files[1].path, files[0].path) },
}

func flipByte(fs disk.FS, path string, offset func(size int64) int64) error {
	f, err := fs.Open(path)
	if err != nil {
		return err
	}
	size, sizeErr := f.Size()
	b := make([]byte, 1)
	_, readErr := f.ReadAt(b, offset(size))
	_, writeErr := f.WriteAt([]byte{^b[0]}, offset(size))
	return errors.Join(sizeErr, readErr, writeErr, f.Sync(), f.Close())
}

func TestLeaderRetakesDamagedSnapshotForLaggingFollower(t *testing.T) {
	for name, damage := range snapshotDamages {
		for _, entriesAfter := range []int{0, 2} {
			t.Run(fmt.Sprintf("%s, %d entries after it", name, entriesAfter), func(t *testing.T) {
				c := newSimCluster(t, 11, 3, snapshotTuning())
				l := c.waitForLeader()
				behind, store := c.nodeByID(l.id%3+1), &l.replica.snapshots
				c.blockLinks(behind.id, 1, 2, 3)
				count := 0
				for ; count < 50 || l.replica.applied.index != store.files[0].index+uint64(entriesAfter); count++ {
					l.proposeValues(fmt.Sprint("v", count))
					c.runFor(300 * time.Millisecond)
				}
				if err := damage(store.cfg.FS, store.files); err != nil {
					t.Fatal(err)
				}
				c.unblockLinks()
				c.waitAppliedEverywhere(fmt.Sprint("v", count-1))
				if c.waitForLeader() != l || behind.machine.restores < 2 {
					t.Fatalf("the follower restored %d snapshots and node %v leads, want at least 2 and still node %v",
						behind.machine.restores, c.waitForLeader().id, l.id)
				}
				if left, err := snapshot.List(store.cfg.FS, store.dir()); err != nil || len(left) != 1 {
					t.Errorf("listing the leader's snapshots returned %v and the error %v, want one snapshot and no error", left, err)
				}
				l.crashNode(memdisk.DropUnsynced(), true)
				l.startReplica()
				if l.err != nil {
					t.Fatalf("the leader cannot start from its new snapshot: %v", l.err)
				}
				c.waitForLeader().proposeValues("again")
				c.waitAppliedEverywhere("again")
				for _, n := range []*simNode{l, behind} {
					if want := append(numberedValues("v", count), "again"); !slices.Equal(n.machine.values, want) {
						t.Errorf("node %v has applied the values %q, want %q", n.id, n.machine.values, want)
					}
				}
			})
		}
	}
}

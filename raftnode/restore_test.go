package raftnode

import (
	"errors"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/memdisk"
)

// TestInterruptedRestoreIsNeverPartlyVisible stops a restore before each disk operation, by a kill and by a power cut. A node must then
// find the complete state, refuse the directory, or find none of the restored data.
func TestInterruptedRestoreIsNeverPartlyVisible(t *testing.T) {
	self := Identity{Cluster: 7, Node: 1, Name: "n1"}
	fs := memdisk.New()
	var leftovers []*memdisk.Disk
	fs.SetHook(func(memdisk.Op) error {
		killed, powerless := fs.Clone(), fs.Clone()
		powerless.Crash(memdisk.Survival{Keep: func(int) int { return 0 }})
		leftovers = append(leftovers, killed, powerless)
		return nil
	})
	cfg := RestoreConfig{Identity: self, FS: fs, Dir: "/d", Group: 1, Cell: "default", Index: 5, Term: 2}
	err := RestoreWith(cfg, func(NodeID) (SnapshotSource, int, error) {
		return (&recordingMachine{values: []string{"a"}}).Snapshot(), 0, fs.MkdirAll("/d/" + uploadsDir)
	})
	if err != nil {
		t.Fatal(err)
	}
	refused, complete := 0, 0
	for i, left := range leftovers {
		_, uploadsErr := left.List("/d/" + uploadsDir)
		snapshots, _ := left.List(snapshotDir(path.Join("/d", cellsDir, "default")))
		if err := left.MkdirAll("/d"); err != nil {
			t.Fatal(err)
		}
		switch d, err := openDataDir(left, "/d", self, 0); {
		case err != nil && strings.Contains(err.Error(), "a restore into /d is unfinished"):
			refused++
		case err != nil:
			t.Fatalf("restore interrupted at disk operation %d: openDataDir = %v, want no error or \"is unfinished\"", i/2, err)
		case d.stored.Joined && slices.ContainsFunc(snapshots, func(name string) bool { return strings.HasSuffix(name, ".snap") }):
			complete++
		case d.stored.Joined || uploadsErr == nil:
			t.Fatalf("step %d: openDataDir accepted an unfinished restore (joined=%t, uploads present=%t, snapshots %q), want an error",
				i/2, d.stored.Joined, uploadsErr == nil, snapshots)
		}
	}
	if refused == 0 || complete == 0 {
		t.Errorf("of the interrupted restores, %d were rejected and %d were complete, want at least one of each", refused, complete)
	}
}

func TestDataDirectoryWithOnlyUploadsIsRejectedAsUnfinishedRestore(t *testing.T) {
	fs, self := memdisk.New(), Identity{Cluster: 7, Node: 1, Name: "n1"}
	if err := errors.Join(fs.MkdirAll("/empty"), fs.MkdirAll("/d/"+uploadsDir)); err != nil {
		t.Fatal(err)
	}
	_, err := openDataDir(fs, "/empty", self, 0)
	wantError(t, "an empty directory", err, "")
	_, err = openDataDir(fs, "/d", self, 0)
	wantError(t, "only uploads", err, "a restore into /d is unfinished")
}

package raftnode

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/raftnode/disk"
	"github.com/conch-lock/conch/testkit/memdisk"
)

func TestHostRejectsLockedForeignOrCorruptDataDirAndInvalidCellName(t *testing.T) {
	f := &hostCluster{t: t, net: newMemNetwork(), fs: []*memdisk.Disk{memdisk.New()}}
	h, err := NewHost(f.hostConfig(0))
	if err != nil {
		t.Fatal(err)
	}
	// Two hosts cannot use the directory at the same time.
	if _, err := NewHost(f.hostConfig(0)); !errors.Is(err, disk.ErrLocked) {
		t.Errorf("NewHost in a directory that is in use = %v, want %v", err, disk.ErrLocked)
	}
	if err := h.Close(); err != nil {
		t.Fatal(err)
	}
	// Another node or cluster cannot use the directory.
	for _, change := range []func(*Identity){
		func(id *Identity) { id.Node = 2 }, func(id *Identity) { id.Cluster = 8 },
	} {
		cfg := f.hostConfig(0)
		change(&cfg.Identity)
		if _, err := NewHost(cfg); !errors.Is(err, ErrWrongDir) {
			t.Errorf("NewHost with the other identity %+v = %v, want %v", cfg.Identity, err, ErrWrongDir)
		}
	}
	// A corrupt identity file is an error, and the directory is not treated as new.
	if err := f.fs[0].FlipBit("/data/identity", 20, 1); err != nil {
		t.Fatal(err)
	}
	if _, err := NewHost(f.hostConfig(0)); err == nil || !strings.Contains(err.Error(), "corrupt") {
		t.Errorf("NewHost with a corrupt identity file = %v, want an error that contains \"corrupt\"", err)
	}
	if err := f.fs[0].FlipBit("/data/identity", 20, 1); err != nil {
		t.Fatal(err)
	}
	h, err = NewHost(f.hostConfig(0))
	if err != nil {
		t.Fatalf("NewHost failed after the identity file was repaired: %v", err)
	}
	for _, cell := range []string{"", "Default", "a/b", "..", strings.Repeat("x", 64)} {
		_, err := h.StartGroup(GroupConfig{ID: 1, Cell: cell, Machine: &recordingMachine{}})
		if !strings.Contains(fmt.Sprint(err), "invalid cell name") {
			t.Errorf("StartGroup with the cell name %q = %v, want an \"invalid cell name\" error", cell, err)
		}
	}
	if err := h.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestOlderBinaryCannotOpenDataDirWithHigherMinimumFeatureLevel checks that once a minimum feature level is stored in the data directory,
// an older binary rejects the directory, and a binary that supports the level opens it.
func TestOlderBinaryCannotOpenDataDirWithHigherMinimumFeatureLevel(t *testing.T) {
	fs, self := memdisk.New(), Identity{Cluster: 1, Node: 2, Name: "a"}
	if err := fs.MkdirAll("/d"); err != nil {
		t.Fatal(err)
	}
	d, err := openDataDir(fs, "/d", self, 3)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(d.markCellInitialized("default"), d.raiseMinLevel(3)); err != nil {
		t.Fatal(err)
	}
	fs.Crash(memdisk.DropUnsynced())
	if _, err := openDataDir(fs, "/d", self, 2); !errors.Is(err, ErrOldBinary) {
		t.Errorf("openDataDir at feature level 2 = %v, want %v", err, ErrOldBinary)
	}
	d, err = openDataDir(fs, "/d", self, 4)
	if err != nil {
		t.Fatalf("openDataDir at feature level 4 failed: %v", err)
	}
	if got := d.minLevel(); got != 3 {
		t.Errorf("the minimum feature level after the crash is %d, want 3", got)
	}
	if !d.cellInitialized("default") {
		t.Error("cellInitialized(\"default\") = false after the crash, want true")
	}
}

// TestRemovalOfOldNodeIDDoesNotStopNodeRejoiningWithNewID covers a node that replaces a learner, and still runs with the learner's ID for a
// moment after its invitation. The removal of that ID must not mark the data directory as removed, because the directory already has a new
// ID.
func TestRemovalOfOldNodeIDDoesNotStopNodeRejoiningWithNewID(t *testing.T) {
	fs, self := memdisk.New(), Identity{Cluster: 1, Node: 2, Name: "n2"}
	if err := fs.MkdirAll("/d"); err != nil {
		t.Fatal(err)
	}
	d, err := openDataDir(fs, "/d", self, 3)
	if err == nil {
		_, _, err = d.assignJoinID(3, false)
	}
	if err != nil {
		t.Fatal(err)
	}
	h := &Host{cfg: HostConfig{Identity: self}, dir: d}
	h.Expelled(1, ErrRemoved)
	if _, err := openDataDir(fs, "/d", self, 3); err != nil || h.fatalErr != nil {
		t.Errorf("the next start returned the error %v and the running node has the fatal error %v, want no errors", err, h.fatalErr)
	}
}

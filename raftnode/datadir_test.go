package raftnode

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/internal/testing/memdisk"
	"github.com/conch-lock/conch/raftnode/disk"
)

func TestDataDirectoryIsOneNodes(t *testing.T) {
	f := &hostCluster{t: t, net: newMemNetwork(), fs: []*memdisk.Disk{memdisk.New()}}
	h, err := NewHost(f.hostConfig(0))
	if err != nil {
		t.Fatal(err)
	}
	// Two hosts cannot use the directory at the same time.
	if _, err := NewHost(f.hostConfig(0)); !errors.Is(err, disk.ErrLocked) {
		t.Errorf("a second host in the same directory: %v", err)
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
			t.Errorf("as %+v: %v", cfg.Identity, err)
		}
	}
	// A corrupt identity file is an error, and the directory is not treated as new.
	if err := f.fs[0].FlipBit("/data/identity", 20, 1); err != nil {
		t.Fatal(err)
	}
	if _, err := NewHost(f.hostConfig(0)); err == nil || !strings.Contains(err.Error(), "corrupt") {
		t.Errorf("with a damaged identity: %v", err)
	}
	if err := f.fs[0].FlipBit("/data/identity", 20, 1); err != nil {
		t.Fatal(err)
	}
	h, err = NewHost(f.hostConfig(0))
	if err != nil {
		t.Fatalf("with everything as it was: %v", err)
	}
	for _, cell := range []string{"", "Default", "a/b", "..", strings.Repeat("x", 64)} {
		_, err := h.StartGroup(GroupConfig{ID: 1, Cell: cell, Machine: &recordingMachine{}})
		if !strings.Contains(fmt.Sprint(err), "invalid cell name") {
			t.Errorf("cell name %q: got the error %v", cell, err)
		}
	}
	if err := h.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestFloor checks that once a minimum feature level is stored in the data directory, an older binary rejects the directory, and a
// binary that supports the level opens it.
func TestFloor(t *testing.T) {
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
	if _, err := openDataDir(fs, "/d", self, 2); !errors.Is(err, ErrOldProgram) {
		t.Errorf("a program of level 2 gets %v", err)
	}
	d, err = openDataDir(fs, "/d", self, 4)
	if err != nil || d.minLevel() != 3 || !d.cellInitialized("default") {
		t.Errorf("a program of level 4 gets %v, floor %d", err, d.minLevel())
	}
}

// TestRemovalOfTheIDBeforeAnInvitation covers a node that replaces a learner, and still runs with the learner's ID for a moment after
// its invitation. The removal of that ID must not mark the data directory as removed, because the directory already has a new ID.
func TestRemovalOfTheIDBeforeAnInvitation(t *testing.T) {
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
		t.Errorf("the next start: %v; the running node: %v", err, h.fatalErr)
	}
}

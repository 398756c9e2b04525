package raftnode

import (
	"errors"
	"fmt"
	"io"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/raftnode/disk"
	"github.com/conch-lock/conch/testkit/memdisk"
)

func TestInitialMembersFileWithUnknownVersionOrNoNodesIsRejected(t *testing.T) {
	members := []storedMember{{ID: "1", Name: "n1"}}
	for _, tt := range []struct {
		stored storedInitialMembers
		want   string
	}{
		{storedInitialMembers{Version: 1, Members: members}, ""},
		{storedInitialMembers{Version: 2, Members: members}, "format version 2, 1 nodes"},
		{storedInitialMembers{Version: 1}, "format version 1, 0 nodes"},
	} {
		fs := memdisk.New()
		if err := errors.Join(fs.MkdirAll("/d"), writeChecksummedJSON(fs, "/d", initialMembersFile, tt.stored)); err != nil {
			t.Fatal(err)
		}
		_, err := readInitialMembers(fs, "/d")
		wantError(t, fmt.Sprintf("%+v", tt.stored), err, tt.want)
	}
}

func TestDataDirectoryWithDataButNoIdentityFileIsRejected(t *testing.T) {
	for dir, want := range map[string]string{
		"/d":                 "",
		"/d/" + cellsDir:     `identity file "identity" is missing`,
		"/d/" + RecoveredDir: "a recovery of /d was interrupted",
	} {
		fs := memdisk.New()
		if err := fs.MkdirAll(dir); err != nil {
			t.Fatal(err)
		}
		_, err := openDataDir(fs, "/d", Identity{Cluster: 7, Node: 1, Name: "n1"}, 0)
		wantError(t, dir, err, want)
	}
}

func TestRestoreIntoNonEmptyDirectoryIsRejected(t *testing.T) {
	restore := func(fs disk.FS) error {
		return Restore(RestoreConfig{
			Identity: Identity{Cluster: 7, Name: "n1"}, FS: fs, Dir: "/d", Group: 1, Cell: "default", Index: 5, Term: 2,
			State: (&recordingMachine{values: []string{"a"}}).Snapshot(),
		})
	}
	restored := memdisk.New()
	wantError(t, "an empty directory", restore(restored), "")
	wantError(t, "a second restore", restore(restored), ErrNotEmpty.Error()+": /d contains the file")

	unfinished := memdisk.New()
	if err := unfinished.MkdirAll("/d/" + cellsDir); err != nil {
		t.Fatal(err)
	}
	wantError(t, "cells without an identity", restore(unfinished), ErrNotEmpty.Error()+": /d contains the directory")
}

// laggingMachine restores the state of the entry before the requested entry.
type laggingMachine struct{ *recordingMachine }

func (m laggingMachine) Restore(r io.Reader, index, term uint64) error {
	return m.recordingMachine.Restore(r, index-1, term)
}

func TestLoadRejectsSnapshotOfOtherIndexTermClusterOrGroup(t *testing.T) {
	c := newSimCluster(t, 16, 1, snapshotTuning())
	n := c.waitForLeader()
	n.proposeValues(numberedValues("value", 40)...)
	c.runUntil("a snapshot", 5*time.Second, func() bool { return n.replica.Status().Snapshot > 20 })
	store, meta := n.replica.snapshots, n.replica.log.snapshot.GetMetadata()
	file, index, term := store.files[0].path, meta.GetIndex(), meta.GetTerm()
	original := *store.cfg

	const foreign = "does not belong to this log"
	wantError(t, "the log's snapshot", store.load(file, index, term), "")
	wantError(t, "another index", store.load(file, index+1, term), foreign)
	wantError(t, "another term", store.load(file, index, term+1), foreign)
	for name, tt := range map[string]struct {
		change func(*ReplicaConfig)
		want   string
	}{
		"another cluster": {func(c *ReplicaConfig) { c.Cluster++ }, foreign},
		"another group":   {func(c *ReplicaConfig) { c.Group++ }, foreign},
		"another state": {
			func(c *ReplicaConfig) { c.Machine = laggingMachine{&recordingMachine{}} }, fmt.Sprintf("is at index %d", index-1),
		},
	} {
		*store.cfg = original
		tt.change(store.cfg)
		wantError(t, name, store.load(file, index, term), tt.want)
	}
}

// unlistableDisk fails to list any directory.
type unlistableDisk struct{ disk.FS }

func (unlistableDisk) List(string) ([]string, error) { return nil, syscall.EIO }

// TestDataDirectoryThatCannotBeListedIsNotInitialized checks that a directory that cannot be listed does not get a new identity, because it
// may hold data.
func TestDataDirectoryThatCannotBeListedIsNotInitialized(t *testing.T) {
	fs, self := memdisk.New(), Identity{Cluster: 7, Node: 1, Name: "n1"}
	if err := fs.MkdirAll("/d"); err != nil {
		t.Fatal(err)
	}
	_, err := openDataDir(unlistableDisk{fs}, "/d", self, 0)
	wantError(t, "an I/O error", err, "cannot list /d: input/output error")
	_, err = openDataDir(fs, "/d", self, 0)
	wantError(t, "a readable directory", err, "")
}

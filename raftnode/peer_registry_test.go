package raftnode

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/conch-lock/conch/raftnode/disk"
	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/memdisk"
)

func TestPeerWithChangedDataDirectoryIDIsRejected(t *testing.T) {
	fs := memdisk.New()
	if err := fs.MkdirAll("/data"); err != nil {
		t.Fatal(err)
	}
	open := func() *peerRegistry {
		t.Helper()
		a, err := openPeerRegistry(fs, "/data")
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	a := open()
	for node, directory := range map[NodeID]uint64{2: 22, 3: 33} {
		for range 2 {
			if err := a.admit(node, directory); err != nil {
				t.Fatalf("admitting node %v with directory %d failed: %v", node, directory, err)
			}
		}
	}
	for _, a := range []*peerRegistry{a, open()} {
		if err := a.admit(2, 23); !errors.Is(err, ErrOtherDirectory) {
			t.Errorf("admitting node 2 with another directory = %v, want %v", err, ErrOtherDirectory)
		}
		if err := a.admit(2, 22); err != nil {
			t.Errorf("admitting node 2 with its own directory again failed: %v", err)
		}
	}
	if err := fs.FlipBit("/data/peers", 10, 1); err != nil {
		t.Fatal(err)
	}
	if _, err := openPeerRegistry(fs, "/data"); err == nil || !strings.Contains(err.Error(), "/data/peers is corrupt") {
		t.Errorf("openPeerRegistry with a corrupt file = %v, want an error that contains \"/data/peers is corrupt\"", err)
	}
}

// TestInitialMembersRecordDataDirectoryIDsOfPeersAtBootstrap checks that the initial members learn each other's directory IDs during
// bootstrap, before any connection. A node that follows already bootstrapped members may have heard from only one of them. Until a node has
// data, it may see several directory IDs for one peer, and the last ID counts.
func TestInitialMembersRecordDataDirectoryIDsOfPeersAtBootstrap(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newHostCluster(t, 3)
		f.proposeValue(f.waitForLeader(), "x")
		f.waitAppliedEverywhere("x")
		for i, h := range f.hosts {
			others := 0
			for j, other := range f.hosts {
				number, known := h.registry.directoryIDOf(NodeID(j + 1))
				if !known {
					continue
				}
				if i == j {
					t.Errorf("node %d has itself in its peer registry, with the directory ID %x, want only other nodes", i+1, number)
				} else if want := other.cfg.Identity.Directory; number != want {
					t.Errorf("node %d has recorded the directory ID %x for node %d, want %x", i+1, number, j+1, want)
				}
				others++
			}
			if others == 0 {
				t.Errorf("node %d knows the directory ID of no peer, want at least one", i+1)
			}
		}
	})
	a := &peerRegistry{fs: memdisk.New(), dir: "/", directoryIDs: map[NodeID]uint64{}, provisional: true}
	for _, directory := range []uint64{22, 23} {
		if err := a.admit(2, directory); err != nil {
			t.Fatal(err)
		}
	}
	if err := a.finalize(map[NodeID]uint64{3: 33}); err != nil {
		t.Fatal(err)
	}
	if err := a.admit(2, 23); err != nil {
		t.Errorf("admitting node 2 with its last provisional directory failed: %v", err)
	}
	if err := a.admit(3, 33); err != nil {
		t.Errorf("admitting node 3 with the directory given to finalize failed: %v", err)
	}
	if err := a.admit(2, 22); !errors.Is(err, ErrOtherDirectory) {
		t.Errorf("admitting node 2 with its earlier provisional directory = %v, want %v", err, ErrOtherDirectory)
	}
}

// TestPeerWithChangedDataDirectoryIDIsStillRejectedAfterCrash checks that a node still knows an admitted peer after a crash.
func TestPeerWithChangedDataDirectoryIDIsStillRejectedAfterCrash(t *testing.T) {
	fs := memdisk.New()
	if err := fs.MkdirAll("/data"); err != nil {
		t.Fatal(err)
	}
	if err := fs.SyncDir("/"); err != nil {
		t.Fatal(err)
	}
	a, err := openPeerRegistry(fs, "/data")
	if err != nil {
		t.Fatal(err)
	}
	if err := a.admit(2, 22); err != nil {
		t.Fatal(err)
	}
	fs.Crash(memdisk.DropUnsynced())
	a, err = openPeerRegistry(fs, "/data")
	if err != nil {
		t.Fatal(err)
	}
	if err := a.admit(2, 23); !errors.Is(err, ErrOtherDirectory) {
		t.Errorf("admitting node 2 with another directory after a crash = %v, want %v", err, ErrOtherDirectory)
	}
}

// TestWipedNodeRejectedByPeerKeepsRunningUntilItIsAddedAgain covers a node whose data was wiped and that is started with --join. Such a
// node has the ID of the member that it will replace, and must wait for an invitation.
func TestWipedNodeRejectedByPeerKeepsRunningUntilItIsAddedAgain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newHostCluster(t, 3)
		f.waitForLeader()
		for i := range 3 {
			f.stopHost(i)
		}
		f.fs[2] = memdisk.New()
		f.startHost(2, nil)
		h := f.hosts[2]
		h.Expelled(1, ErrOtherDirectory)
		synctest.Wait()
		if err := f.groups[2].Err(); err != nil {
			t.Fatalf("the wiped node stopped with the error %v after a peer rejected it, want it to keep running", err)
		}
		if g, _ := h.resolveSender(1, 2); g != nil {
			t.Error("the wiped node still accepts messages for the old member's ID, want them dropped")
		}
		if a := h.handleInvite(f.groups[2], Requester{}, &inviteRequest{Name: "n3"}); a.Stage != stageJoining || a.RejectReason != "" {
			t.Errorf("the response to the invitation is %+v, want the stage %q and no rejection", a, stageJoining)
		}
		<-f.groups[2].Done()
		if err := f.groups[2].Err(); !errors.Is(err, ErrInvited) {
			t.Errorf("the node stopped with the error %v, want %v", err, ErrInvited)
		}
	})
}

func TestNodeStopsWhenPeerRejectsItsDataDirectory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newHostCluster(t, 3)
		f.waitForLeader()
		f.recordDirectory(0, 2, f.hosts[1].Self().Directory)
		f.recordDirectory(1, 1, 99)
		f.hosts[0].Expelled(2, errors.New("node 2 says so"))
		<-f.groups[0].Done()
		if err := f.groups[0].Err(); !errors.Is(err, ErrOtherDirectory) || !strings.Contains(err.Error(), "node 2 says so") {
			t.Errorf("the group ended with the error %v, want ErrOtherDirectory with the reason \"node 2 says so\"", err)
		}
		// No other group can start on the expelled node either.
		_, err := f.hosts[0].StartGroup(GroupConfig{ID: 2, Cell: "other", Initial: f.initialMembers(), Machine: &recordingMachine{}})
		if !errors.Is(err, ErrOtherDirectory) {
			t.Errorf("StartGroup on the expelled node = %v, want %v", err, ErrOtherDirectory)
		}
		f.stopHost(0)
		f.proposeValue(f.waitForLeader(), "x")
		f.waitAppliedEverywhere("x")
	})
}

func TestFailedWriteOfKnownPeersFileStopsNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newHostCluster(t, 1)
		f.waitForLeader()
		f.fs[0].Inject(memdisk.Fault{Kind: memdisk.OpSync, Name: "peers"})
		if err := f.hosts[0].Admit(2, 22); !strings.Contains(fmt.Sprint(err), "cannot write /data/peers") {
			t.Errorf("Admit with a failing sync = %v, want an error that contains \"cannot write /data/peers\"", err)
		}
		<-f.groups[0].Done()
		if err := f.groups[0].Err(); errors.Is(err, ErrStopped) {
			t.Errorf("the group ended with the error %v, want the write failure instead of ErrStopped", err)
		}
	})
}

// TestNodeWithFullDiskKeepsRunningWhenPeerJoinsOrChangesAddress checks that a node with a full disk keeps running when a node joins the
// cluster or changes its address.
func TestNodeWithFullDiskKeepsRunningWhenPeerJoinsOrChangesAddress(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newHostCluster(t, 1)
		f.waitForLeader()
		h := f.hosts[0]
		f.fs[0].SetFreeSpace(0)
		if err := h.Admit(2, 22); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("Admit on a full disk = %v, want %v", err, syscall.ENOSPC)
		}
		if err := h.StoreAddresses([]AdvertisedAddress{{Node: 2, Name: "n2", Address: "n2:7754", Start: 1}}); err != nil {
			t.Errorf("StoreAddresses on a full disk failed: %v", err)
		}
		synctest.Wait()
		if err := f.groups[0].Err(); err != nil {
			t.Fatalf("the node with a full disk stopped with the error %v, want it to keep running", err)
		}
		f.fs[0].SetFreeSpace(-1)
		if err := h.Admit(2, 22); err != nil {
			t.Fatalf("Admit failed after space was freed: %v", err)
		}
		stored, err := openPeerRegistry(f.fs[0], "/data")
		if err != nil {
			t.Fatal(err)
		}
		if got := stored.directoryIDs[2]; got != 22 {
			t.Errorf("the stored directory ID of node 2 is %d, want 22", got)
		}
		if got := stored.addressOf(2).Address; got != "n2:7754" {
			t.Errorf("the stored address of node 2 is %q, want n2:7754", got)
		}
	})
}

// TestNodeThatLostDataDoesNotBootstrapAgain checks that a node whose files were deleted, completely or in part, does not bootstrap again
// under the same identity.
func TestNodeThatLostDataDoesNotBootstrapAgain(t *testing.T) {
	remove := func(t *testing.T, fs *memdisk.Disk, dir string) {
		t.Helper()
		names, err := fs.List(dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range names {
			if err := fs.Remove(dir + "/" + n); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, x := range []struct {
		name string
		lose func(t *testing.T, fs *memdisk.Disk)
		want string
	}{
		{
			"log", func(t *testing.T, fs *memdisk.Disk) { remove(t, fs, "/data/cells/default/log") },
			"votes and acknowledged entries are lost",
		},
		{"log and snapshots", func(t *testing.T, fs *memdisk.Disk) {
			remove(t, fs, "/data/cells/default/log")
			remove(t, fs, "/data/cells/default/snapshots")
		}, "votes and acknowledged entries are lost"},
		{"identity", func(t *testing.T, fs *memdisk.Disk) {
			if err := fs.Remove("/data/identity"); err != nil {
				t.Fatal(err)
			}
		}, `identity file "identity" is missing`},
	} {
		t.Run(x.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				f := newHostCluster(t, 1)
				f.waitForLeader()
				f.stopHost(0)
				x.lose(t, f.fs[0])
				h, err := NewHost(f.hostConfig(0))
				if err == nil {
					_, err = h.StartGroup(GroupConfig{
						ID:      1,
						Cell:    "default",
						Initial: f.initialMembers(),
						Machine: &recordingMachine{},
						Tuning:  snapshotTuning(),
					})
					_ = h.Close()
				}
				if err == nil || !strings.Contains(err.Error(), x.want) {
					t.Errorf("the start after the data loss returned the error %v, want an error that contains %q", err, x.want)
				}
			})
		})
	}
}

// noDescriptorsFS is the file system of a process that has no free file descriptor.
type noDescriptorsFS struct{ disk.FS }

func (noDescriptorsFS) Create(string) (disk.File, error) { return nil, syscall.EMFILE }

func TestNodeKeepsRunningIfSourceIPCannotBeStored(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newHostCluster(t, 1)
		f.waitForLeader()
		h := f.hosts[0]
		h.registry.fs = noDescriptorsFS{f.fs[0]}
		h.RecordSourceIP(2, "192.0.2.2")
		synctest.Wait()
		if err := f.groups[0].Err(); err != nil {
			t.Errorf("the node stopped with the error %v, want it to keep running", err)
		}
	})
}

package raftnode

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/memdisk"
)

// recordDirectory overwrites the directory ID that host i has recorded for a node.
func (f *hostCluster) recordDirectory(i int, node NodeID, directoryID uint64) {
	r := f.hosts[i].registry
	r.mu.Lock()
	defer r.mu.Unlock()
	r.directoryIDs[node] = directoryID
}

// restartBeside restarts n1 of a stopped cluster, with a node at the address of n2 that gives a fixed response. The recorded
// directory IDs of n2 and n3 are 0x22 and 0x33.
func restartBeside(t *testing.T, response probeResponse, log *strings.Builder) (*Host, *Group) {
	f := newHostCluster(t, 3)
	f.proposeValue(f.waitForLeader(), "x")
	f.waitAppliedEverywhere("x")
	for i := range f.hosts {
		f.stopHost(i)
	}
	cfg := f.hostConfig(0)
	cfg.Logger = zerolog.New(zerolog.SyncWriter(log))
	cfg.Transport = func(id Identity, r Receiver) (Transport, error) {
		port, err := f.net.connect(id, r)
		return remotePeers{port, map[string]remotePeer{"n2": {response: response}, "n3": {err: errors.New("down")}}}, err
	}
	h, err := NewHost(cfg)
	if err != nil {
		t.Fatal(err)
	}
	f.hosts[0] = h
	f.recordDirectory(0, 2, 0x22)
	f.recordDirectory(0, 3, 0x33)
	g, err := h.StartGroup(GroupConfig{ID: 1, Cell: "default", Machine: &recordingMachine{}, Tuning: snapshotTuning()})
	if err != nil {
		t.Fatal(err)
	}
	return h, g
}

func TestNodeObeysOnlyRejectionsFromItsOwnCluster(t *testing.T) {
	for name, tt := range map[string]struct {
		responder probeResponse
		obeys     bool
	}{
		"recorded peer":                        {probeResponse{Node: "2", Directory: "22"}, true},
		"new member that knew a recorded peer": {probeResponse{Node: "9", Directory: "99", PeerDirectories: []string{"33"}}, true},
		"new member that knew no such peer":    {probeResponse{Node: "9", Directory: "99", PeerDirectories: []string{"88"}}, false},
		"stranger":                             {probeResponse{Node: "2", Directory: "99"}, false},
	} {
		for kind, reason := range map[string]error{"removed": ErrRemoved, "other directory": ErrOtherDirectory} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					var log strings.Builder
					tt.responder.SenderStatus, tt.responder.SenderRemoved = senderHasOtherDirectory, reason == ErrRemoved
					h, g := restartBeside(t, tt.responder, &log)
					h.Expelled(2, reason)
					h.Expelled(2, reason)
					time.Sleep(2 * leaderlessTimeout)
					if got, want := h.dir.stored.Removed, tt.obeys && reason == ErrRemoved; got != want {
						t.Errorf("the data directory has Removed = %t, want %t", got, want)
					}
					if tt.obeys {
						if err := g.Err(); !errors.Is(err, reason) {
							t.Errorf("the node's fatal error is %v, want %v", err, reason)
						}
						return
					}
					if err := g.Err(); err != nil {
						t.Fatalf("the node stopped with the error %v, want it to keep running", err)
					}
					if why := g.whyNoLeader(); !strings.Contains(why, "another cluster") {
						t.Errorf("the node explains its missing leader with %q, want it to mention another cluster", why)
					}
					g.Stop()
					if got := strings.Count(log.String(), "ignoring a rejection"); got != 1 {
						t.Errorf("the node logged %d warnings about the rejections, want 1", got)
					}
				})
			})
		}
	}
}

func TestNodeLearnsAddressesFromNewMemberButNotFromStranger(t *testing.T) {
	for responderID, want := range map[string]string{"9": "n4", "2": ""} {
		bubble.Test(t, func(t *testing.T) {
			h, _ := restartBeside(t, probeResponse{
				Node: responderID, Directory: "99", SenderStatus: senderIsMember,
				MemberAddresses: []storedMember{{ID: responderID, Name: "n2"}, {ID: "4", Name: "n4", Address: "n4"}},
			}, new(strings.Builder))
			time.Sleep(2 * leaderlessTimeout)
			if got := h.LookUpNode(4).Address; got != want {
				t.Errorf("after a response from node %s, the address of n4 is %q, want %q", responderID, got, want)
			}
		})
	}
}

func TestSourceIPOfPeerSurvivesRestart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newHostCluster(t, 1)
		f.waitForLeader()
		f.hosts[0].RecordSourceIP(2, "10.0.0.9")
		f.stopHost(0)
		f.fs[0].Crash(memdisk.DropUnsynced())
		f.startHost(0, nil)
		if _, got := f.hosts[0].RecordedPeer(2); got != "10.0.0.9" {
			t.Errorf("the source IP after a restart is %q, want 10.0.0.9", got)
		}
	})
}

package raftnode

import (
	"context"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/testkit/memdisk"
)

// peerRecorder is a transport that records the peers that SetPeers receives.
type peerRecorder struct {
	Transport
	peers map[NodeID][]string
}

func (f *peerRecorder) SetPeers(peers map[NodeID][]string) { f.peers = peers }
func (*peerRecorder) Close() error                         { return nil }
func (*peerRecorder) Request(context.Context, GroupID, Member, []byte) ([]byte, error) {
	return nil, syscall.ECONNREFUSED
}

// TestLearnedPeerAddressesSurviveRestart checks that a member that was offline connects to the nodes that have replaced its peers, also
// after its next restart.
func TestLearnedPeerAddressesSurviveRestart(t *testing.T) {
	fs := memdisk.New()
	for range 2 {
		transport := &peerRecorder{}
		h, err := NewHost(HostConfig{
			Identity: Identity{Cluster: 7, Node: 1, Name: "n1"}, Dir: "/data", FS: fs, Logger: zerolog.Nop(),
			Transport: func(Identity, Receiver) (Transport, error) { return transport, nil },
		})
		if err != nil {
			t.Fatal(err)
		}
		if len(h.dir.stored.InitializedCells) == 0 {
			h.membersChanged(&Group{id: 1, cell: "default"}, []Member{{ID: 1, Name: "n1"}, {ID: 2, Name: "n2", Address: "a:1"}}, nil)
			err := h.learnAddresses([]Member{
				{ID: 1, Name: "n1", Address: "own:1"}, {ID: 22, Name: "n2", Address: "a:2"}, {ID: 0, Address: "bad:1"},
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		if got := transport.peers[22]; !slices.Equal(got, []string{"a:2"}) || transport.peers[1] != nil {
			t.Errorf("the transport's peers are %v, want node 22 at a:2 and no address for the node itself", transport.peers)
		}
		if err := h.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestMemberWithoutLeaderReportsCauseAndRemedy checks that a member without a leader reports the cause and a remedy.
func TestMemberWithoutLeaderReportsCauseAndRemedy(t *testing.T) {
	members := []Member{{ID: 1, Name: "n1"}, {ID: 2, Name: "n2"}, {ID: 3, Name: "n3"}, {ID: 4, Name: "copy", Learner: true}}
	knows, empty := probeResponse{Stage: stageMember, SenderStatus: senderIsMember}, probeResponse{Stage: stageEmpty}
	from := func(name string, a probeResponse) probeResponse {
		a.Name = name
		return a
	}
	for name, x := range map[string]struct {
		answers []probeResponse
		says    string // the expected report; empty if there is none
	}{
		"an election goes on": {[]probeResponse{from("n2", knows), from("n3", knows)}, ""},
		"one is away":         {[]probeResponse{from("n2", knows)}, ""},
		"two are away":        {nil, "quorum lost: start n2, n3; this node may only be cut off, so check that no other node has a leader; if none has, and their data is permanently lost, stop n1 and run on its machine: conch members recover --data-dir /data"},
		"one lost its disk":   {[]probeResponse{from("n2", knows), from("n3", empty)}, ""},
		"one lost, one away":  {[]probeResponse{from("n3", empty)}, "start n2; n3 has lost its data"},
		"two lost their disks": {
			[]probeResponse{from("n2", empty), from("n3", probeResponse{Stage: stageJoining})}, "quorum lost: n2, n3 have lost their data",
		},
		"a restored cell": {
			[]probeResponse{from("n2", probeResponse{Stage: stageMember, SenderStatus: senderNotMember})},
			"the cluster of n2 does not know this node: it was restored from a backup",
		},
		"both": {[]probeResponse{from("n2", probeResponse{Stage: stageMember, SenderStatus: senderNotMember}), from("n3", knows)}, ""},
	} {
		f := noLeaderDiagnosis{
			self:          Identity{Node: 1, Name: "n1"},
			dir:           "/data",
			members:       members,
			directoryIDOf: func(NodeID) (uint64, bool) { return 5, true },
		}
		for _, a := range x.answers {
			f.add(a)
		}
		got := f.reason()
		if !strings.Contains(got, x.says) {
			t.Errorf("%s: the diagnosis is %q, want it to contain %q", name, got, x.says)
		}
		if x.says == "" && got != "" {
			t.Errorf("%s: the diagnosis is %q, want none", name, got)
		}
	}
}

package raftnode

import (
	"context"
	"encoding/json"
	"errors"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/memdisk"
)

// scriptedPeer is a transport on which every probe gets the same response.
type scriptedPeer struct {
	Transport
	response probeResponse
}

func (p scriptedPeer) Request(context.Context, GroupID, Member, []byte) ([]byte, error) {
	return json.Marshal(p.response)
}

// TestNodeStopsIfPeerReportsRemovalOlderDuplicateOrSplitBrain checks which responses of a peer stop a node that has data.
func TestNodeStopsIfPeerReportsRemovalOlderDuplicateOrSplitBrain(t *testing.T) {
	self, peer := Member{ID: 1, Name: "n1", Address: "n1"}, Member{ID: 2, Name: "n2", Address: "n2"}
	duplicate := func(uptimeMillis int64) probeResponse {
		return probeResponse{SenderStatus: senderIsMember, Duplicate: &duplicateNode{ProcessID: 9, UptimeMillis: uptimeMillis}}
	}
	for name, tt := range map[string]struct {
		leaderless bool
		response   probeResponse
		want       error
	}{
		"sole member, known to the peer":      {false, probeResponse{SenderStatus: senderIsMember}, nil},
		"sole member, the peer has a cluster": {false, probeResponse{}, ErrOtherGroup},
		"no leader, known to the peer":        {true, probeResponse{SenderStatus: senderIsMember}, nil},
		"no leader, removed":                  {true, probeResponse{SenderRemoved: true}, ErrRemoved},
		"a copy started later":                {false, duplicate(1), nil},
		"a copy started earlier":              {false, duplicate(1 << 30), ErrDuplicateNode},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				tt.response.Stage, tt.response.Name = stageMember, peer.Name
				h, err := NewHost(HostConfig{
					Identity: Identity{Cluster: 7, Node: self.ID, Name: self.Name}, Dir: "/data", FS: memdisk.New(), Logger: zerolog.Nop(),
					Contacts: []Member{peer},
					Transport: func(id Identity, r Receiver) (Transport, error) {
						port, err := newMemNetwork().connect(id, r)
						return scriptedPeer{port, tt.response}, err
					},
				})
				if err != nil {
					t.Fatal(err)
				}
				defer h.Close()
				cfg := GroupConfig{ID: 1, Cell: "default", Initial: []Member{self}, Machine: &recordingMachine{}, Tuning: smallTuning()}
				if !tt.leaderless {
					cfg.Listed = []Member{self, peer}
				}
				g, err := h.StartGroup(cfg)
				if err != nil {
					t.Fatal(err)
				}
				if tt.leaderless {
					g.diagnoseNoLeader(g.Status())
				}
				h.lostConns.Add(suspiciousConnLosses)
				var got error
				select {
				case <-g.Done():
					got = g.Err()
				case <-time.After(10 * monitorInterval):
				}
				if !errors.Is(got, tt.want) {
					t.Errorf("the group's fatal error is %v, want %v", got, tt.want)
				}
			})
		})
	}
}

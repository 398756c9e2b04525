package raftnode

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/memdisk"
)

// farProbeTime is how long a probe takes with TLS and a round trip of 300 ms.
const farProbeTime = 1200 * time.Millisecond

// remotePeer is the behavior of the node at one address.
type remotePeer struct {
	delay    time.Duration
	response probeResponse
	err      error
}

// remotePeers is a transport to nodes n2 and n3, whose names are their addresses.
type remotePeers struct {
	Transport
	byAddress map[string]remotePeer
}

func (p remotePeers) Request(ctx context.Context, _ GroupID, to Member, _ []byte) ([]byte, error) {
	peer := p.byAddress[to.Address]
	select {
	case <-time.After(peer.delay):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if peer.err != nil {
		return nil, peer.err
	}
	peer.response.Stage, peer.response.Name = stageMember, to.Address
	return json.Marshal(peer.response)
}

var guardedMembers = []Member{{ID: 1, Name: "n1", Address: "n1"}, {ID: 2, Name: "n2", Address: "n2"}, {ID: 3, Name: "n3", Address: "n3"}}

// guardedNode is node n1, the only member of its group, with two more nodes in its configuration.
type guardedNode struct {
	fs  *memdisk.Disk
	log strings.Builder
}

// run starts the node, calls during each second for 30 s unless it is nil, and returns the error that stopped the node.
func (n *guardedNode) run(t *testing.T, n2, n3 remotePeer, during func(*Host)) error {
	n.log.Reset()
	h, err := NewHost(HostConfig{
		Identity: Identity{Cluster: 7, Node: 1, Name: "n1"}, Dir: "/data", FS: n.fs, Contacts: guardedMembers[1:],
		Logger: zerolog.New(zerolog.SyncWriter(&n.log)).Level(zerolog.WarnLevel),
		Transport: func(id Identity, r Receiver) (Transport, error) {
			port, err := newMemNetwork().connect(id, r)
			return remotePeers{port, map[string]remotePeer{"n2": n2, "n3": n3}}, err
		},
	})
	if err != nil {
		return err
	}
	defer h.Close()
	g, err := h.StartGroup(GroupConfig{
		ID: 1, Cell: "default", Initial: guardedMembers[:1], Listed: guardedMembers, Machine: &recordingMachine{}, Tuning: smallTuning(),
	})
	if err != nil {
		t.Fatal(err)
	}
	for range 30 {
		select {
		case <-g.Done():
			return g.Err()
		case <-time.After(time.Second):
		}
		if during != nil {
			during(h)
		}
	}
	return nil
}

func TestSplitBrainAndDuplicateChecksWaitForHighLatencyPeers(t *testing.T) {
	const noSplitCheck, noDuplicateCheck = "belongs to a separate cluster", "runs with a copy of this data directory"
	member := probeResponse{SenderStatus: senderIsMember}
	seesCopy := probeResponse{SenderStatus: senderIsMember, Duplicate: &duplicateNode{LastSeenAgoMillis: 50}}
	near, far := remotePeer{response: member}, remotePeer{delay: farProbeTime, response: member}
	stopped, silent := remotePeer{err: syscall.ECONNREFUSED}, remotePeer{delay: time.Second, err: os.ErrDeadlineExceeded}
	for name, tt := range map[string]struct {
		n2, n3       remotePeer
		want         error
		wantWarnings []string
	}{
		"far members":               {n2: far, n3: far},
		"stopped nodes":             {n2: stopped, n3: remotePeer{err: &net.DNSError{IsNotFound: true}}},
		"a far separate cluster":    {n2: stopped, n3: remotePeer{delay: farProbeTime}, want: ErrOtherGroup},
		"far nodes see a copy":      {n2: stopped, n3: remotePeer{delay: farProbeTime, response: seesCopy}, want: ErrDuplicateNode},
		"only the far node sees it": {n2: near, n3: remotePeer{delay: 600 * time.Millisecond, response: seesCopy}, want: ErrDuplicateNode},
		"one silent node":           {n2: far, n3: silent, wantWarnings: []string{noSplitCheck}},
		"no node responds":          {n2: stopped, n3: silent, wantWarnings: []string{noSplitCheck, noDuplicateCheck}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				n := &guardedNode{fs: memdisk.New()}
				if err := n.run(t, stopped, stopped, nil); err != nil {
					t.Fatalf("the first start failed: %v", err)
				}
				if err := n.run(t, tt.n2, tt.n3, nil); !errors.Is(err, tt.want) {
					t.Errorf("the node's fatal error is %v, want %v", err, tt.want)
				}
				if got := strings.Count(n.log.String(), "cannot check"); got != len(tt.wantWarnings) {
					t.Errorf("the log has %d \"cannot check\" warnings, want %d:\n%s", got, len(tt.wantWarnings), &n.log)
				}
				for _, want := range tt.wantWarnings {
					if !strings.Contains(n.log.String(), want) {
						t.Errorf("the log lacks %q:\n%s", want, &n.log)
					}
				}
			})
		})
	}
}

// TestDuplicateNodeIsDetectedThroughHighLatencyPeers lets a node lose one connection each second, as when it and its copy displace each
// other at a far peer.
func TestDuplicateNodeIsDetectedThroughHighLatencyPeers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		olderCopy := &duplicateNode{ProcessID: 9, UptimeMillis: 1 << 30}
		peer := remotePeer{delay: farProbeTime, response: probeResponse{SenderStatus: senderIsMember, Duplicate: olderCopy}}
		n := &guardedNode{fs: memdisk.New()}
		err := n.run(t, peer, peer, func(h *Host) { h.lostConns.Add(1) })
		if !errors.Is(err, ErrDuplicateNode) {
			t.Errorf("the node's fatal error is %v, want %v", err, ErrDuplicateNode)
		}
	})
}

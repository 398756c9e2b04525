package transport

import (
	"bytes"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/memnet"
)

// onePeerRecords is a Receiver with the records of one peer.
type onePeerRecords struct {
	*recorder
	directoryID uint64
	sourceIP    atomic.Value
}

func (r *onePeerRecords) RecordedPeer(raftnode.NodeID) (uint64, string) {
	ip, _ := r.sourceIP.Load().(string)
	return r.directoryID, ip
}

func (r *onePeerRecords) RecordSourceIP(_ raftnode.NodeID, ip string) { r.sourceIP.Store(ip) }

// startInMemory starts a node at an IP address. The node's directory ID equals its node ID.
func startInMemory(t *testing.T, network *memnet.Network, ip string, id raftnode.NodeID, r *onePeerRecords, tls ...func(*Config)) *node {
	host, listener := listenInMemory(t, network, ip)
	cfg := Config{Listener: listener, Dial: host.Dial}
	for _, configure := range tls {
		configure(&cfg)
	}
	r.recorder = newRecorder()
	transport, err := New(cfg, raftnode.Identity{Cluster: testCluster, Node: id, Directory: uint64(id)}, r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = transport.Close() })
	return &node{Transport: transport, recorder: r.recorder, id: id, addr: listener.Addr().String(), log: &syncBuffer{}}
}

func TestPeerWithStaleAddressIsDialedAtItsSourceIP(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		network, records := memnet.New(memnet.Config{}), &onePeerRecords{directoryID: 2}
		stale := map[raftnode.NodeID][]string{1: {"10.0.0.1:7754"}, 2: {"stale.test:7754"}}
		b := startInMemory(t, network, "10.0.0.2", 2, &onePeerRecords{})
		b.onSnapshot(func(_ raftnode.GroupID, _ raftnode.NodeID, _ *raftpb.Message, content io.Reader) error {
			_, err := io.Copy(io.Discard, content)
			return err
		})
		// After node a has moved too, each node has a stale address of the other node.
		for _, ip := range []string{"10.0.0.1", "10.0.0.11"} {
			a := startInMemory(t, network, ip, 1, records)
			a.SetPeers(stale)
			b.SetPeers(stale)
			a.waitFor(t, 2, "connected both ways", func(s PeerStats) bool { return s.Connected && s.Receiving })
			time.Sleep(time.Second)
			if got := b.connectionsFrom(1); got != 2 {
				t.Errorf("the peer has %d connections from %s, want the main and the bulk connection", got, ip)
			}
			a.SendSnapshot(1, snapshotMessage(1, 2, 5), func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(nil)), nil })
			if end := receiveOrFail(t, a.ended, "the end of the transfer"); end.err != nil {
				t.Errorf("the snapshot from %s failed: %v", ip, end.err)
			}
			_ = a.Close()
		}
	})
}

func TestNodeAtSourceIPMustProveItsIdentity(t *testing.T) {
	for name, tt := range map[string]struct {
		recordedDirectory uint64
		certificateOf     raftnode.NodeID
		connects          bool
	}{"the peer": {2, 2, true}, "another directory": {99, 2, false}, "another certificate": {2, 3, false}} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				network, ca, records := memnet.New(memnet.Config{}), newTestCA(t), &onePeerRecords{directoryID: tt.recordedDirectory}
				records.RecordSourceIP(2, "10.0.0.2")
				a := startInMemory(t, network, "10.0.0.1", 1, records, ca.configureTLS(t, ca, 1))
				b := startInMemory(t, network, "10.0.0.2", 2, &onePeerRecords{}, ca.configureTLS(t, ca, tt.certificateOf))
				b.SetPeers(map[raftnode.NodeID][]string{1: nil})
				a.SetPeers(map[raftnode.NodeID][]string{2: {"127.0.0.1:7754"}}) // The certificates name only this host.
				time.Sleep(5 * time.Second)
				if got := a.Connected(2); got != tt.connects {
					t.Errorf("Connected = %t, want %t", got, tt.connects)
				}
			})
		})
	}
}

func TestNodeOfAnotherClusterNeitherAdmitsNorExpelsDialingNode(t *testing.T) {
	for _, id := range []raftnode.NodeID{1, removedNode} {
		bubble.Test(t, func(t *testing.T) {
			network := memnet.New(memnet.Config{})
			a := startInMemory(t, network, "10.0.0.1", id, &onePeerRecords{directoryID: 99})
			stranger := startInMemory(t, network, "10.0.0.2", 2, &onePeerRecords{})
			a.SetPeers(map[raftnode.NodeID][]string{2: {stranger.addr}})
			a.waitFor(t, 2, "rejected repeatedly", func(s PeerStats) bool {
				return s.DialFailures > 1 && strings.Contains(s.LastError, "belongs to another cluster")
			})
			if len(a.expelled) != 0 {
				t.Errorf("node %v was expelled, want no Expelled call", id)
			}
			if _, admitted := stranger.statsOf(id); admitted {
				t.Errorf("the stranger has node %v as a peer, want no peer", id)
			}
		})
	}
}

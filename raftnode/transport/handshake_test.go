package transport

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/raftnode"
	"github.com/rs/zerolog"
	"storj.io/drpc/drpcwire"
)

func TestNodeWithWrongIdentityIsRejected(t *testing.T) {
	cluster := func(id uint64) func(*testing.T, *node) {
		return func(t *testing.T, b *node) {
			a := newRecorder()
			tr, err := New(Config{Listener: listenTCP(t, "127.0.0.1:0"), Logger: zerolog.Nop()}, raftnode.Identity{Cluster: id, Node: 1}, a)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = tr.Close() })
			b.SetPeers(map[raftnode.NodeID][]string{1: {"127.0.0.1:1"}})
			tr.SetPeers(map[raftnode.NodeID][]string{2: {b.addr}})
			n := &node{Transport: tr, recorder: a, id: 1, log: &syncBuffer{}}
			expectRejection(t, n, 2, "this node belongs to cluster c0c4, the connecting node to cluster 5")
		}
	}
	for name, try := range map[string]func(*testing.T, *node){
		"another cluster": cluster(5),
		"wrong node": func(t *testing.T, b *node) {
			a := startNode(t, 1, nil)
			a.SetPeers(map[raftnode.NodeID][]string{3: {b.addr}})
			expectRejection(t, a, 3, "this is node 0000000000000002 (n2), but the connecting node expects node 0000000000000003")
		},
		"unknown node": func(t *testing.T, b *node) {
			a := startNode(t, 1, nil)
			b.SetPeers(map[raftnode.NodeID][]string{7: {"127.0.0.1:1"}})
			a.SetPeers(map[raftnode.NodeID][]string{2: {b.addr}})
			expectRejection(t, a, 2, "node 0000000000000001 is not a member, according to node 0000000000000002")
		},
		"same id": func(t *testing.T, b *node) {
			a := startNode(t, 2, nil)
			a.SetPeers(map[raftnode.NodeID][]string{3: {b.addr}})
			expectRejection(t, a, 3, "this is node 0000000000000002")
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := startNode(t, 2, nil)
			try(t, b)
			if len(b.got) != 0 || b.Stats().Rejected == 0 {
				t.Errorf("the node received %d messages and rejected %d connections, want 0 and at least 1", len(b.got), b.Stats().Rejected)
			}
		})
	}
}

func expectRejection(t *testing.T, n *node, to raftnode.NodeID, text string) {
	t.Helper()
	n.waitFor(t, to, "rejected", func(s PeerStats) bool { return strings.Contains(s.LastError, text) })
	if s, _ := n.statsOf(to); s.Connects != 0 {
		t.Errorf("the rejected node connected %d times, want 0: %+v", s.Connects, s)
	}
	if len(n.lost) != 0 {
		t.Error("a peer that rejected the connection was reported as lost, want no PeerLost call")
	}
}

// handshakeWith sends data as the hello message, unchanged, and returns the error of the response.
func handshakeWith(t *testing.T, to *node, rpc string, data []byte) error {
	t.Helper()
	raw, err := net.Dial("tcp", to.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	l := newFrameStream(newConn(raw, raw, time.Second, new(atomic.Uint64), new(atomic.Uint64)), &codec{maxMessageBytes: 1 << 20})
	l.in.ExpectResponses()
	l.out.OpenFirstCall(rpc)
	if err := l.send(&frame{kind: kindHello, data: data}); err != nil {
		return err
	}
	var f frame
	return l.receive(&f)
}

func TestHandshakeRejectsWrongVersionMalformedHelloAndUnknownMethod(t *testing.T) {
	b := startNode(t, 2, nil)
	good := hello{version: protocolVersion, cluster: testCluster, from: 1, to: 2}
	if err := handshakeWith(t, b, rpcMessages, good.encode()); err != nil {
		t.Fatalf("a valid hello was rejected: %v", err)
	}
	old, odd := good, good
	old.version = 77
	for name, c := range map[string]struct {
		rpc  string
		data []byte
		why  Rejection
	}{
		"version":       {rpcMessages, old.encode(), RejectedVersion},
		"longer":        {rpcMessages, append(odd.encode(), 1), RejectedMessage},
		"no magic":      {rpcMessages, []byte("GET / HTTP/1.1"), RejectedMessage},
		"empty":         {rpcMessages, nil, RejectedMessage},
		"unknown":       {"/conch.v1.Conch/Stream", good.encode(), RejectedMessage},
		"snapshot, old": {rpcSnapshot, old.encode(), RejectedVersion},
	} {
		t.Run(name, func(t *testing.T) {
			refused := asRejection(2, handshakeWith(t, b, c.rpc, c.data))
			if refused == nil {
				t.Errorf("the handshake ended without a rejection, want rejection code %d", c.why)
			} else if refused.Rejection != c.why {
				t.Errorf("the handshake ended with rejection code %d (%v), want code %d", refused.Rejection, refused, c.why)
			}
		})
	}
}

// TestMessagesSentBeforeHandshakeResponseAreRejected checks that a peer that sends more messages before it has received the welcome is
// rejected, and does not block other handshakes.
func TestMessagesSentBeforeHandshakeResponseAreRejected(t *testing.T) {
	checkLeaks(t)
	b := startNode(t, 2, func(c *Config) { c.HandshakeTimeout = 5 * time.Second })
	raw, err := net.Dial("tcp", b.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	out := drpcwire.AppendFrame(nil, drpcwire.Frame{
		ID:   drpcwire.ID{Stream: 1, Message: 1},
		Kind: drpcwire.KindInvoke,
		Data: []byte(rpcMessages),
		Done: true,
	})
	data := append([]byte{byte(kindHello)}, hello{version: protocolVersion, cluster: testCluster, from: 1, to: 2}.encode()...)
	for i := range uint64(3) {
		out = drpcwire.AppendFrame(out, drpcwire.Frame{
			ID: drpcwire.ID{Stream: 1, Message: 2 + i}, Kind: drpcwire.KindMessage, Data: data, Done: true,
		})
	}
	if _, err := raw.Write(out); err != nil {
		t.Fatal(err)
	}
	answers := drpcwire.NewReader(raw)
	for answer := (drpcwire.Packet{}); answer.Kind != drpcwire.KindError; err = drpcwire.UnmarshalError(answer.Data) {
		answer, err = answers.ReadPacket()
		if err != nil {
			t.Fatal(err)
		}
	}
	if refused := asRejection(2, err); refused == nil {
		t.Errorf("the handshake ended with the error %v, which is no rejection, want rejection code %d", err, RejectedMessage)
	} else if refused.Rejection != RejectedMessage {
		t.Errorf("the handshake ended with rejection code %d (%v), want code %d", refused.Rejection, err, RejectedMessage)
	}
	if err := handshakeWith(t, b, rpcMessages, data[1:]); err != nil {
		t.Errorf("a valid hello on a later connection was rejected: %v", err)
	}
}

func TestNodeWithoutPeersAcceptsNodesOfItsCluster(t *testing.T) {
	joining, leader := startNode(t, 2, nil), startNode(t, 1, nil)
	leader.SetPeers(map[raftnode.NodeID][]string{2: {joining.addr}})
	leader.waitFor(t, 2, "connected", func(s PeerStats) bool { return s.Connected })
	leader.Send(1, heartbeatMessage(1, 2, 1))
	receiveOrFail(t, joining.got, "a message")
	if joining.SendPayload(1, 1, []byte("x")) {
		t.Error("SendPayload to a node without a known address = true, want false")
	}
	// Setting the peers' addresses does not disturb the connection.
	joining.SetPeers(map[raftnode.NodeID][]string{1: {leader.addr}, 2: {joining.addr}})
	joining.waitFor(t, 1, "connected", func(s PeerStats) bool { return s.Connected && s.Receiving })
	leader.Send(1, heartbeatMessage(1, 2, 2))
	receiveOrFail(t, joining.got, "a message")
	if s, _ := leader.statsOf(2); s.Connects != 1 {
		t.Errorf("the leader connected %d times, want once", s.Connects)
	}
	if _, known := joining.statsOf(2); known {
		t.Error("the joining node's statistics list the node itself as a peer, want only other nodes")
	}
}

func TestConnectionsWithRandomBytesAreClosedWithoutAffectingPeer(t *testing.T) {
	checkLeaks(t)
	a, b := startConnectedPair(t, func(c *Config) { c.HandshakeTimeout = time.Second })
	rng := rand.New(rand.NewPCG(1, 2))
	var open []net.Conn
	for range 60 {
		c, err := net.Dial("tcp", b.addr)
		if err != nil {
			t.Fatal(err)
		}
		junk := make([]byte, 1+rng.IntN(64<<10))
		for i := range junk {
			junk[i] = byte(rng.Uint32())
		}
		if rng.IntN(2) == 0 { // The frame's header announces a large frame.
			copy(junk, []byte{byte(drpcwire.KindInvoke) << 1, 1, 1, 0xff, 0xff, 0xff, 0x7f})
		}
		_, _ = c.Write(junk)
		if rng.IntN(2) == 0 {
			_ = c.Close()
			continue
		}
		open = append(open, c)
	}
	for _, c := range open { // The node closes these connections.
		_ = c.SetReadDeadline(time.Now().Add(waitTimeout))
		if _, err := io.Copy(io.Discard, c); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("a connection that sent random bytes is still open after %v, want the node to close it", waitTimeout)
		}
		_ = c.Close()
	}
	a.Send(1, heartbeatMessage(1, 2, 1))
	receiveOrFail(t, b.got, "a message")
	pollUntil(t, func() bool { return b.Stats().Connections == b.connectionsFrom(1) }, func() string {
		return fmt.Sprintf("want only the connections of the peer, got %+v", b.Stats())
	})
	if s, _ := a.statsOf(2); s.Connects != 1 {
		t.Errorf("the peer connected %d times, want once: %+v", s.Connects, s)
	}
}

func TestConnectionsWithoutHandshakeAreLimitedAndTimeOut(t *testing.T) {
	b := startNode(t, 2, func(c *Config) {
		c.HandshakeTimeout = 2 * time.Second
		c.MaxHandshakes = 4
	})
	conns := make([]net.Conn, 12)
	for i := range conns {
		c, err := net.Dial("tcp", b.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		conns[i] = c
	}
	pollUntil(t, func() bool { return b.Stats().Limited == 8 }, func() string {
		return fmt.Sprintf("the statistics are %+v, want 8 of 12 connections closed by the handshake limit", b.Stats())
	})
	for _, c := range conns {
		_ = c.SetReadDeadline(time.Now().Add(waitTimeout))
		if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("Read on an idle connection returned the error %v, want the error of a connection that the node has closed", err)
		}
	}
	// The node accepts handshakes again.
	if err := handshakeWith(t, b, rpcMessages, hello{version: protocolVersion, cluster: testCluster, from: 1, to: 2}.encode()); err != nil {
		t.Errorf("a valid hello after the silent connections was rejected: %v", err)
	}
}

// TestConnectionsWithoutHandshakeAreEvictedToAdmitPeer checks that a peer can connect while silent connections occupy all handshake slots.
func TestConnectionsWithoutHandshakeAreEvictedToAdmitPeer(t *testing.T) {
	b := startNode(t, 2, func(c *Config) {
		c.HandshakeTimeout = time.Hour
		c.MaxHandshakes, c.MaxConnections = 4, 6
	})
	var conns []net.Conn
	for range 20 {
		c, err := net.Dial("tcp", b.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		conns = append(conns, c)
	}
	pollUntil(t, func() bool { return b.Stats().Accepted == 20 }, func() string {
		return fmt.Sprintf("the statistics are %+v, want 20 accepted connections", b.Stats())
	})
	if err := handshakeWith(t, b, rpcMessages, hello{version: protocolVersion, cluster: testCluster, from: 1, to: 2}.encode()); err != nil {
		t.Errorf("a valid hello was rejected while silent connections held all slots: %v", err)
	}
	// The oldest silent connections were closed to admit the peer.
	_ = conns[0].SetReadDeadline(time.Now().Add(waitTimeout))
	if _, err := conns[0].Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("Read on the oldest idle connection returned the error %v, want the error of a connection that the node has closed", err)
	}
	if s := b.Stats(); s.Limited < 16 || s.Connections > 6 {
		t.Errorf("%d connections were closed by a limit and %d are open, want at least 16 and at most 6", s.Limited, s.Connections)
	}
}

// TestNodeIsExpelledWhenPeerRejectsItsDataDirectoryID covers the data directory ID that each node sends in its handshake. If the peer
// does not admit that ID, the node must learn that it is expelled, and none of its messages may be delivered.
func TestNodeIsExpelledWhenPeerRejectsItsDataDirectoryID(t *testing.T) {
	a, b := startNode(t, 1, nil), startNode(t, 2, nil)
	var asked atomic.Uint64
	b.recorder.mu.Lock()
	b.recorder.admit = func(from raftnode.NodeID, directory uint64) error {
		asked.Store(uint64(from)<<32 | directory)
		return raftnode.ErrOtherDirectory
	}
	b.recorder.mu.Unlock()
	a.self.Directory = 77 // The node has not connected to any peer yet.
	a.SetPeers(map[raftnode.NodeID][]string{2: {b.addr}})
	b.SetPeers(map[raftnode.NodeID][]string{1: {a.addr}})
	err := receiveOrFail(t, a.expelled, "the Expelled call")
	if refused, ok := errors.AsType[*RejectedError](err); !ok {
		t.Errorf("the node was expelled with the error %v, want a RefusedError", err)
	} else if refused.Rejection != RejectedDirectory || refused.Peer != 2 {
		t.Errorf("the node was expelled with code %d by node %v, want code %d by node 2",
			refused.Rejection, refused.Peer, RejectedDirectory)
	}
	if got := asked.Load(); got != 1<<32|77 {
		t.Errorf("Admit was called for node %d with directory %d, want node 1 with directory 77", got>>32, uint32(got))
	}
	a.Send(1, heartbeatMessage(1, 2, 1))
	if s, _ := b.statsOf(1); s.ReceivedMessages != 0 || s.Receiving {
		t.Errorf("the peer's statistics for the rejected node have ReceivedMessages = %d and Receiving = %t, want 0 and false",
			s.ReceivedMessages, s.Receiving)
	}
}

// TestRemovedNodeLearnsOfItsRemovalWhenItConnects checks that a removed node learns of its removal, even if the other nodes know no address
// for it.
func TestRemovedNodeLearnsOfItsRemovalWhenItConnects(t *testing.T) {
	a, b := startNode(t, removedNode, nil), startNode(t, 2, nil)
	b.SetPeers(map[raftnode.NodeID][]string{3: {"127.0.0.1:1"}})
	a.SetPeers(map[raftnode.NodeID][]string{2: {b.addr}})
	if err := receiveOrFail(t, a.expelled, "the Expelled call"); !errors.Is(err, raftnode.ErrRemoved) {
		t.Errorf("the node was expelled with the error %v, want %v", err, raftnode.ErrRemoved)
	}
}

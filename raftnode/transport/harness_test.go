package transport

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/rs/zerolog"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// waitTimeout limits every wait for an expected event. The timeout can be long, because only a failing test reaches it.
const waitTimeout = testenv.Timeout

const testCluster = 0xc0c4

// receivedCall is a message or a payload that a recorder has received.
type receivedCall struct {
	group   raftnode.GroupID
	from    raftnode.NodeID
	msg     *raftpb.Message
	payload []byte
}

type snapshotEnd struct {
	group raftnode.GroupID
	to    raftnode.NodeID
	index uint64
	err   error
}

// recorder is a Receiver that passes all calls to the test through channels.
type recorder struct {
	got         chan receivedCall
	lost        chan raftnode.NodeID
	unreachable chan destination
	ended       chan snapshotEnd
	expelled    chan error

	mu       sync.Mutex
	message  func(*raftpb.Message) // if set, is called before a message is recorded
	admit    func(raftnode.NodeID, uint64) error
	asked    func(raftnode.GroupID, raftnode.NodeID, uint64, []byte) ([]byte, error)
	snapshot func(raftnode.GroupID, raftnode.NodeID, *raftpb.Message, io.Reader) error
}

func newRecorder() *recorder {
	return &recorder{
		got:         make(chan receivedCall, 1<<17),
		lost:        make(chan raftnode.NodeID, 1<<10),
		unreachable: make(chan destination, 1<<10),
		ended:       make(chan snapshotEnd, 16),
		expelled:    make(chan error, 16),
	}
}

func (r *recorder) onMessage(f func(*raftpb.Message)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.message = f
}

func (r *recorder) onSnapshot(f func(raftnode.GroupID, raftnode.NodeID, *raftpb.Message, io.Reader) error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.snapshot = f
}

func (r *recorder) ReceiveMessage(group raftnode.GroupID, from raftnode.NodeID, m *raftpb.Message) {
	r.mu.Lock()
	f := r.message
	r.mu.Unlock()
	if f != nil {
		f(m)
	}
	r.got <- receivedCall{group: group, from: from, msg: m}
}

func (r *recorder) ReceivePayload(group raftnode.GroupID, from raftnode.NodeID, payload []byte) {
	r.got <- receivedCall{group: group, from: from, payload: payload}
}

func (r *recorder) ReceiveSnapshot(group raftnode.GroupID, from raftnode.NodeID, m *raftpb.Message, c io.Reader) error {
	r.mu.Lock()
	f := r.snapshot
	r.mu.Unlock()
	return f(group, from, m, c)
}

func (r *recorder) SnapshotSent(group raftnode.GroupID, to raftnode.NodeID, index uint64, err error) {
	r.ended <- snapshotEnd{group, to, index, err}
}

func (r *recorder) Unreachable(group raftnode.GroupID, to raftnode.NodeID) {
	select {
	case r.unreachable <- destination{group, to}:
	default:
	}
}

func (r *recorder) PeerLost(node raftnode.NodeID) { r.lost <- node }

func (r *recorder) Admit(from raftnode.NodeID, directory uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.admit == nil {
		return nil
	}
	return r.admit(from, directory)
}

// removedNode is a node that every recorder reports as removed from the cluster.
const removedNode raftnode.NodeID = 66

func (r *recorder) Removed(id raftnode.NodeID) bool { return id == removedNode }

func (r *recorder) Expelled(by raftnode.NodeID, reason error) { r.expelled <- reason }

func (r *recorder) ServeRequest(group raftnode.GroupID, from raftnode.Requester, question []byte) ([]byte, error) {
	r.mu.Lock()
	f := r.asked
	r.mu.Unlock()
	return f(group, from.Node, from.Directory, question)
}

// node is a transport under test.
type node struct {
	*Transport
	*recorder
	id   raftnode.NodeID
	addr string
	log  *syncBuffer
}

// Send sends a message and flushes the transport, as the Raft loop does at the end of an iteration.
func (n *node) Send(group raftnode.GroupID, m *raftpb.Message) {
	n.Transport.Send(group, m)
	n.Flush()
}

// SendPayload sends a payload and flushes the transport, as the Raft loop does at the end of an iteration.
func (n *node) SendPayload(group raftnode.GroupID, to raftnode.NodeID, payload []byte) bool {
	defer n.Flush()
	return n.Transport.SendPayload(group, to, payload)
}

// syncBuffer is a log buffer that a test can read while a node writes.
type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *syncBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *syncBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

func listenTCP(t testing.TB, address string) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// startNodeOn starts a node on a listener. If change is not nil, change edits the configuration first.
func startNodeOn(t testing.TB, l net.Listener, id raftnode.NodeID, change func(*Config)) *node {
	t.Helper()
	n := &node{recorder: newRecorder(), id: id, addr: l.Addr().String(), log: &syncBuffer{}}
	cfg := Config{Listener: l, Logger: zerolog.New(n.log)}
	if change != nil {
		change(&cfg)
	}
	var err error
	n.Transport, err = New(cfg, raftnode.Identity{Cluster: testCluster, Node: id, Name: fmt.Sprintf("n%d", uint64(id))}, n.recorder)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n
}

func startNode(t testing.TB, id raftnode.NodeID, change func(*Config)) *node {
	t.Helper()
	return startNodeOn(t, listenTCP(t, "127.0.0.1:0"), id, change)
}

// connectNodes makes all nodes peers of each other and waits until they are connected.
func connectNodes(t testing.TB, nodes ...*node) {
	t.Helper()
	addresses := map[raftnode.NodeID][]string{}
	for _, n := range nodes {
		addresses[n.id] = []string{n.addr}
	}
	for _, n := range nodes {
		n.SetPeers(addresses)
	}
	for _, n := range nodes {
		for _, to := range nodes {
			if n != to {
				n.waitFor(t, to.id, "connected both ways", func(s PeerStats) bool { return s.Connected && s.Receiving })
			}
		}
	}
}

func startConnectedPair(t testing.TB, change func(*Config)) (a, b *node) {
	t.Helper()
	a, b = startNode(t, 1, change), startNode(t, 2, change)
	connectNodes(t, a, b)
	return a, b
}

func (n *node) statsOf(id raftnode.NodeID) (PeerStats, bool) {
	for _, s := range n.Stats().Peers {
		if s.ID == id {
			return s, true
		}
	}
	return PeerStats{}, false
}

// connectionsFrom returns the number of open connections that a peer has dialed.
func (n *node) connectionsFrom(id raftnode.NodeID) int {
	p := n.peer(id)
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.inboundConns)
}

// waitFor waits until the statistics of a peer satisfy a condition.
func (n *node) waitFor(t testing.TB, id raftnode.NodeID, what string, ok func(PeerStats) bool) PeerStats {
	t.Helper()
	var last PeerStats
	pollUntil(t, func() bool {
		s, known := n.statsOf(id)
		last = s
		return known && ok(s)
	}, func() string {
		return fmt.Sprintf("node %v does not report peer %v as %q; last statistics: %+v\n%s", n.id, id, what, last, n.log)
	})
	return last
}

// pollUntil polls for a condition that has no channel.
func pollUntil(t testing.TB, ok func() bool, failure func() string) {
	t.Helper()
	deadline := time.Now().Add(waitTimeout)
	for !ok() {
		if time.Now().After(deadline) {
			t.Fatalf("timed out after %v: %s", waitTimeout, failure())
		}
		time.Sleep(time.Millisecond)
	}
}

func receiveOrFail[T any](t testing.TB, from <-chan T, what string) T {
	t.Helper()
	select {
	case v := <-from:
		return v
	case <-time.After(waitTimeout):
		t.Fatalf("timed out after %v waiting for %s", waitTimeout, what)
		panic("not reached")
	}
}

func heartbeatMessage(from, to raftnode.NodeID, commit uint64) *raftpb.Message {
	return &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(from)), To: new(uint64(to)),
		Term: proto.Uint64(3), Commit: new(commit)}
}

func appendMessage(from, to raftnode.NodeID, index uint64, data []byte) *raftpb.Message {
	return &raftpb.Message{Type: raftpb.MsgApp.Enum(), From: new(uint64(from)), To: new(uint64(to)),
		Term: proto.Uint64(3), LogTerm: proto.Uint64(3), Index: new(index), Commit: new(index),
		Entries: []*raftpb.Entry{{Term: proto.Uint64(3), Index: new(index + 1), Data: data}}}
}

func snapshotMessage(from, to raftnode.NodeID, index uint64) *raftpb.Message {
	return &raftpb.Message{
		Type: raftpb.MsgSnap.Enum(), From: new(uint64(from)), To: new(uint64(to)), Term: proto.Uint64(3),
		Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: new(index), Term: proto.Uint64(3)}},
	}
}

// checkLeaks fails the test if goroutines of the transport or of DRPC outlive the test. Call checkLeaks before starting
// any node.
func checkLeaks(t *testing.T) {
	t.Helper()
	t.Cleanup(func() {
		var left string
		pollUntil(t, func() bool {
			left = transportGoroutines()
			return left == ""
		}, func() string { return "these goroutines still run after the test, want none:\n" + left })
	})
}

func transportGoroutines() string {
	buf := make([]byte, 1<<20)
	buf = buf[:runtime.Stack(buf, true)]
	var left []string
	for g := range strings.SplitSeq(string(buf), "\n\n") {
		if strings.Contains(g, "testing.(*T)") || strings.Contains(g, "testing.tRunner") {
			continue
		}
		if strings.Contains(g, "raftnode/transport.") || strings.Contains(g, "storj.io/drpc") {
			left = append(left, g)
		}
	}
	return strings.Join(left, "\n\n")
}

package transport

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/conch-lock/conch/raftnode"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

func TestMessagesArriveInOrderAndUnchanged(t *testing.T) {
	checkLeaks(t)
	a, b := startConnectedPair(t, nil)
	const n = 2000
	sent := make([]*raftpb.Message, n)
	for i := range n {
		sent[i] = appendMessage(1, 2, uint64(i), fmt.Appendf(nil, "entry %d", i))
		a.Send(7, sent[i])
		if !a.SendPayload(9, 2, fmt.Appendf(nil, "payload %d", i)) {
			t.Fatalf("SendPayload of payload %d = false, want true", i)
		}
	}
	raft, app := 0, 0
	for raft+app < 2*n {
		got := receiveOrFail(t, b.got, "a message")
		if got.from != 1 {
			t.Fatalf("a message arrived from node %v, want node 1", got.from)
		}
		if got.msg != nil {
			if got.group != 7 || !proto.Equal(got.msg, sent[raft]) {
				t.Fatalf("message %d arrived for group %v as %v, want group 7 and %v", raft, got.group, got.msg, sent[raft])
			}
			raft++
			continue
		}
		if want := fmt.Sprintf("payload %d", app); got.group != 9 || string(got.payload) != want {
			t.Fatalf("the payload %q arrived for group %v, want %q for group 9", got.payload, got.group, want)
		}
		app++
	}
	b.Send(7, heartbeatMessage(2, 1, 5))
	if got := receiveOrFail(t, a.got, "a heartbeat in the other direction"); got.msg.GetCommit() != 5 || got.from != 2 {
		t.Fatalf("got %v from node %v, want the heartbeat with commit index 5 from node 2", got.msg, got.from)
	}
	s := a.waitFor(t, 2, "having a round-trip time", func(s PeerStats) bool { return s.RoundTrip > 0 })
	if s.SentMessages != 2*n || s.SentBytes == 0 {
		t.Errorf("the statistics count %d sent messages of %d bytes, want %d messages and some bytes", s.SentMessages, s.SentBytes, 2*n)
	}
	if s.QueuedMessages != 0 || s.QueuedBytes != 0 {
		t.Errorf("%d messages of %d bytes are still queued, want none", s.QueuedMessages, s.QueuedBytes)
	}
}

// TestSendingSameEntriesToSeveralPeersCausesNoDataRace shows, when run with -race, that the connection writers only read entries. Raft
// shares entries between messages, its own log and the disk writer.
func TestSendingSameEntriesToSeveralPeersCausesNoDataRace(t *testing.T) {
	a, b, c := startNode(t, 1, nil), startNode(t, 2, nil), startNode(t, 3, nil)
	connectNodes(t, a, b, c)
	entries := appendMessage(1, 2, 1, bytes.Repeat([]byte("x"), 300)).Entries
	for i := range uint64(200) {
		for _, to := range []raftnode.NodeID{2, 3} {
			m := heartbeatMessage(1, to, i)
			m.Type, m.Entries = raftpb.MsgApp.Enum(), entries
			a.Send(1, m)
		}
		if _, err := proto.Marshal(entries[0]); err != nil {
			t.Fatal(err)
		}
	}
	for range 200 {
		receiveOrFail(t, b.got, "an append")
		receiveOrFail(t, c.got, "an append")
	}
}

func TestQueuedMessagesShareOneFlush(t *testing.T) {
	// The connection waits in the backlog of a listener that nobody serves yet,
	// so all messages are queued before the first can be written.
	later := listenTCP(t, "127.0.0.1:0")
	a := startNode(t, 1, nil)
	a.SetPeers(map[raftnode.NodeID][]string{2: {later.Addr().String()}})
	const n = 1000
	for i := range uint64(n) {
		a.Send(1, heartbeatMessage(1, 2, i))
	}
	b := startNodeOn(t, later, 2, nil)
	for i := range uint64(n) {
		if got := receiveOrFail(t, b.got, "a message"); got.msg.GetCommit() != i {
			t.Fatalf("message %d arrived, want message %d", got.msg.GetCommit(), i)
		}
	}
	if s, _ := a.statsOf(2); s.Flushes != 1 || s.SentMessages != n {
		t.Errorf("%d messages were sent in %d flushes, want %d in 1: %+v", s.SentMessages, s.Flushes, n, s)
	}
}

func TestOversizedMessagesAreDropped(t *testing.T) {
	a, b := startConnectedPair(t, nil)
	const max = maxMessageBytes
	if a.SendPayload(1, 2, make([]byte, max)) {
		t.Error("SendPayload of a payload that exceeds the limit with its header = true, want false")
	}
	a.Send(4, appendMessage(1, 2, 1, make([]byte, max+1)))
	if n := receiveOrFail(t, a.unreachable, "the Unreachable call"); n != (destination{4, 2}) {
		t.Errorf("Unreachable reported %v, want group 4 and node 2", n)
	}
	// This message is too large only after marshaling, so the writer detects it.
	a.Send(5, appendMessage(1, 2, 1, make([]byte, max-10)))
	if n := receiveOrFail(t, a.unreachable, "the Unreachable call"); n != (destination{5, 2}) {
		t.Errorf("Unreachable reported %v, want group 5 and node 2", n)
	}
	s, _ := a.statsOf(2)
	if s.DroppedTooLarge != 3 {
		t.Errorf("%d messages were dropped as too large, want 3", s.DroppedTooLarge)
	}
	if !s.Connected || s.Connects != 1 {
		t.Errorf("the statistics show Connected=%t and Connects=%d, want true and 1", s.Connected, s.Connects)
	}
	// A payload of the maximum size arrives, on the same connection.
	payload := bytes.Repeat([]byte("conch"), max)[:max-2]
	if !a.SendPayload(1, 2, payload) {
		t.Fatal("SendPayload of the largest payload = false, want true")
	}
	if got := receiveOrFail(t, b.got, "the payload"); !bytes.Equal(got.payload, payload) {
		t.Error("the largest payload arrived with other content, want it unchanged")
	}
	if s, _ := a.statsOf(2); s.Connects != 1 {
		t.Errorf("the node connected %d times, want once", s.Connects)
	}
}

func TestFullSendQueueDropsMessagesAndReportsPeerAsUnreachable(t *testing.T) {
	dead := listenTCP(t, "127.0.0.1:0") // Connections stay in this listener's backlog.
	defer dead.Close()
	a := startNode(t, 1, func(c *Config) {
		c.HandshakeTimeout = waitTimeout
		c.App = LaneLimits{Messages: 10, Bytes: 1 << 20}
		c.Bulk = LaneLimits{Messages: 1000, Bytes: 10_000}
	})
	a.SetPeers(map[raftnode.NodeID][]string{2: {dead.Addr().String()}})
	for i := range 10 {
		if !a.SendPayload(1, 2, []byte("x")) {
			t.Fatalf("SendPayload rejected payload %d, want it to accept 10 payloads", i)
		}
	}
	if a.SendPayload(1, 2, []byte("x")) {
		t.Error("SendPayload beyond the queue's limit = true, want false")
	}
	for range 20 {
		a.Send(6, appendMessage(1, 2, 1, make([]byte, 1000)))
	}
	if n := receiveOrFail(t, a.unreachable, "the Unreachable call"); n != (destination{6, 2}) {
		t.Errorf("Unreachable reported %v, want group 6 and node 2", n)
	}
	before, _ := a.statsOf(2)
	if before.QueuedBytes > 10_000+2000 || before.DroppedFull < 10 {
		t.Errorf("%d bytes are queued and %d messages were dropped, want at most 12000 and at least 10",
			before.QueuedBytes, before.DroppedFull)
	}
	// A full bulk queue still leaves room for heartbeats.
	a.Send(6, heartbeatMessage(1, 2, 1))
	if after, _ := a.statsOf(2); after.QueuedMessages != before.QueuedMessages+1 || after.DroppedFull != before.DroppedFull {
		t.Errorf("after a heartbeat, %d messages are queued and %d were dropped, want %d and %d",
			after.QueuedMessages, after.DroppedFull, before.QueuedMessages+1, before.DroppedFull)
	}
	// An unknown peer is also reported as unreachable.
	a.Send(6, heartbeatMessage(1, 99, 1))
	pollUntil(t, func() bool { return receiveOrFail(t, a.unreachable, "the Unreachable call") == destination{6, 99} }, func() string {
		return "want an Unreachable call for group 6 and the unknown node 99, got only calls for other destinations"
	})
	if a.SendPayload(1, 99, []byte("x")) {
		t.Error("SendPayload to an unknown node = true, want false")
	}
}

func TestSlowReceiverDoesNotGrowSendQueueBeyondLimit(t *testing.T) {
	// The writer goroutine writes large messages, and the flushing goroutine writes small messages.
	for _, size := range []int{64 << 10, 4 << 10} {
		t.Run(fmt.Sprint(size), func(t *testing.T) { slowReceiver(t, size) })
	}
}

func slowReceiver(t *testing.T, size int) {
	checkLeaks(t)
	a, b := startConnectedPair(t, func(c *Config) {
		c.WriteTimeout = waitTimeout
		c.Bulk = LaneLimits{Messages: 1 << 20, Bytes: 4 << 20}
	})
	release := make(chan struct{})
	b.onMessage(func(*raftpb.Message) { <-release })
	data := make([]byte, size)
	sent := uint64(0)
	for {
		if s, _ := a.statsOf(2); s.QueuedBytes > 4<<20 {
			t.Fatalf("%d bytes are queued, want at most %d", s.QueuedBytes, 4<<20)
		} else if s.DroppedFull > 0 {
			break
		}
		a.Send(1, appendMessage(1, 2, sent, data))
		sent++
	}
	close(release)
	dropped, _ := a.statsOf(2)
	for i := range sent - dropped.DroppedFull {
		if got := receiveOrFail(t, b.got, "a queued message"); got.msg.GetIndex() != i {
			t.Fatalf("message %d arrived, want message %d", got.msg.GetIndex(), i)
		}
	}
}

func TestPanicInReceiverClosesConnectionAndPeerReconnects(t *testing.T) {
	a, b := startConnectedPair(t, nil)
	b.onMessage(func(m *raftpb.Message) {
		if m.GetCommit() == 13 {
			panic("thirteen")
		}
	})
	a.Send(1, heartbeatMessage(1, 2, 13))
	a.waitFor(t, 2, "connected again", func(s PeerStats) bool { return s.Connects == 2 && s.Connected })
	a.Send(1, heartbeatMessage(1, 2, 14))
	if got := receiveOrFail(t, b.got, "the next message"); got.msg.GetCommit() != 14 {
		t.Errorf("the message after the panic is %v, want the heartbeat with commit index 14", got.msg)
	}
	if n := b.Stats().Panics; n != 1 {
		t.Errorf("the statistics count %d panics, want 1", n)
	}
	if len(a.lost) != 0 {
		t.Error("closing the connection after the panic reported the peer as lost, want no PeerLost call")
	}
}

func TestMessageWithWrongSenderClosesTheConnection(t *testing.T) {
	a, b := startConnectedPair(t, nil)
	a.Send(1, heartbeatMessage(3, 2, 1))
	a.waitFor(t, 2, "connected again", func(s PeerStats) bool { return s.Connects == 2 && s.Connected })
	if len(b.got) != 0 {
		t.Error("a message with another node as its sender was delivered, want it dropped")
	}
}

func testQueue() *sendQueue {
	l := LaneLimits{Messages: 5000, Bytes: 4 << 20}
	return newSendQueue(l, l, l)
}

func TestQueueSendsUrgentMessagesBeforeBulkMessages(t *testing.T) {
	q := testQueue()
	for i := range 100 {
		if !q.put(LaneBulk, frame{group: raftnode.GroupID(i), queueBytes: 30_000}) {
			t.Fatalf("the queue rejected bulk message %d, want it to accept 100", i)
		}
	}
	first := q.take(nil)
	if n := len(first); n == 0 || n*30_000 > batchBulkBytes {
		t.Fatalf("the first batch has %d bulk messages, want 1 to %d", n, batchBulkBytes/30_000)
	}
	q.put(LaneApp, frame{kind: kindApp, queueBytes: 1})
	q.put(LaneUrgent, frame{kind: kindRaft, queueBytes: 1})
	second := q.take(nil)
	if second[0].kind != kindRaft || second[1].kind != kindApp {
		t.Fatalf("the batch starts with the kinds %d and %d, want %d (urgent) and %d (application)",
			second[0].kind, second[1].kind, kindRaft, kindApp)
	}
	next := raftnode.GroupID(0)
	for batch := append(first, second[2:]...); len(batch) > 0; batch = q.take(nil) {
		for _, f := range batch {
			if f.group != next {
				t.Fatalf("the queue returned bulk message %d, want message %d", f.group, next)
			}
			next++
		}
	}
	if next != 100 {
		t.Fatalf("the queue returned %d bulk messages, want 100", next)
	}
	if m, b := q.size(); m != 0 || b != 0 {
		t.Fatalf("%d messages of %d bytes are still queued, want none", m, b)
	}
}

func TestSendQueueKeepsOrderAndStaysWithinLimitsUnderLoad(t *testing.T) {
	l := laneQueue{limits: LaneLimits{Messages: 7, Bytes: 100}}
	put, taken := 0, 0
	for round := range 1000 {
		for l.put(frame{group: raftnode.GroupID(put), queueBytes: 10 + round%10}) {
			put++
		}
		if n := len(l.items) - l.head; n > 7 || l.bytes > 100 {
			t.Fatalf("the queue holds %d messages of %d bytes, want at most 7 messages and 100 bytes", n, l.bytes)
		}
		for _, f := range l.take(nil, 1+round%5, 1000) {
			if f.group != raftnode.GroupID(taken) {
				t.Fatalf("the queue returned message %d, want message %d", f.group, taken)
			}
			taken++
		}
	}
	if cap(l.items) > 64 {
		t.Errorf("the queue has a capacity of %d for 7 messages, want at most 64", cap(l.items))
	}
}

func TestEmptySendQueueAcceptsOneMessageAboveByteLimit(t *testing.T) {
	l := laneQueue{limits: LaneLimits{Messages: 7, Bytes: 100}}
	if !l.put(frame{queueBytes: 1000}) {
		t.Error("the empty queue rejected a message of 1000 bytes, want it accepted")
	} else if l.put(frame{queueBytes: 1}) {
		t.Error("the queue accepted a second message above its limit of 100 bytes, want it rejected")
	}
}

func TestClearingSendQueueReportsGroupsOfDroppedRaftMessages(t *testing.T) {
	r := newRouter(new(Config{}.withDefaults()))
	q := r.main
	q.put(LaneBulk, frame{kind: kindRaft, group: 3, queueBytes: 1})
	q.put(LaneApp, frame{kind: kindApp, group: 4, queueBytes: 1})
	var groups []raftnode.GroupID
	if n := r.clear(func(g raftnode.GroupID) { groups = append(groups, g) }); n != 2 {
		t.Errorf("clear dropped %d messages, want 2", n)
	}
	if len(groups) != 1 || groups[0] != 3 {
		t.Errorf("clear reported the groups %v, want only group 3", groups)
	}
	if left := len(q.take(nil)); left != 0 {
		t.Errorf("%d frames are queued after clear, want none", left)
	}
}

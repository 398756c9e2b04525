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
			t.Fatalf("payload %d not taken", i)
		}
	}
	raft, app := 0, 0
	for raft+app < 2*n {
		got := receiveOrFail(t, b.got, "a message")
		if got.from != 1 {
			t.Fatalf("from node %v", got.from)
		}
		if got.msg != nil {
			if got.group != 7 || !proto.Equal(got.msg, sent[raft]) {
				t.Fatalf("group %v, message %d: got %v, want %v", got.group, raft, got.msg, sent[raft])
			}
			raft++
			continue
		}
		if want := fmt.Sprintf("payload %d", app); got.group != 9 || string(got.payload) != want {
			t.Fatalf("group %v, payload %q, want %q", got.group, got.payload, want)
		}
		app++
	}
	b.Send(7, heartbeatMessage(2, 1, 5))
	if got := receiveOrFail(t, a.got, "an answer"); got.msg.GetCommit() != 5 || got.from != 2 {
		t.Fatalf("got %v", got)
	}
	s := a.waitFor(t, 2, "measured", func(s PeerStats) bool { return s.RoundTrip > 0 })
	if s.SentMessages != 2*n || s.SentBytes == 0 || s.QueuedMessages != 0 || s.QueuedBytes != 0 {
		t.Errorf("stats: %+v", s)
	}
}

// TestEntriesAreSharedBetweenPeers shows, when run with -race, that the connection writers only read entries. Raft shares entries
// between messages, its own log and the disk writer.
func TestEntriesAreSharedBetweenPeers(t *testing.T) {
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

func TestWhatIsQueuedTogetherIsFlushedTogether(t *testing.T) {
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
			t.Fatalf("message %d arrived as number %d", got.msg.GetCommit(), i)
		}
	}
	if s, _ := a.statsOf(2); s.Flushes != 1 || s.SentMessages != n {
		t.Errorf("%d messages in %d flushes, want 1: %+v", s.SentMessages, s.Flushes, s)
	}
}

func TestTooLargeIsRefused(t *testing.T) {
	a, b := startConnectedPair(t, nil)
	const max = maxMessageBytes
	if a.SendPayload(1, 2, make([]byte, max)) {
		t.Error("a payload that is too large with its head was taken")
	}
	a.Send(4, appendMessage(1, 2, 1, make([]byte, max+1)))
	if n := receiveOrFail(t, a.unreachable, "notice"); n != (destination{4, 2}) {
		t.Errorf("notice %v", n)
	}
	// This message is too large only after marshaling, so the writer detects it.
	a.Send(5, appendMessage(1, 2, 1, make([]byte, max-10)))
	if n := receiveOrFail(t, a.unreachable, "notice"); n != (destination{5, 2}) {
		t.Errorf("notice %v", n)
	}
	if s, _ := a.statsOf(2); s.DroppedTooLarge != 3 || !s.Connected || s.Connects != 1 {
		t.Errorf("stats: %+v", s)
	}
	// A payload of the maximum size arrives, on the same connection.
	payload := bytes.Repeat([]byte("conch"), max)[:max-2]
	if !a.SendPayload(1, 2, payload) {
		t.Fatal("the largest payload was not taken")
	}
	if got := receiveOrFail(t, b.got, "the payload"); !bytes.Equal(got.payload, payload) {
		t.Error("the largest payload arrived changed")
	}
	if s, _ := a.statsOf(2); s.Connects != 1 {
		t.Errorf("connected %d times", s.Connects)
	}
}

func TestFullQueueDropsAndSaysSo(t *testing.T) {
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
			t.Fatalf("payload %d was not taken", i)
		}
	}
	if a.SendPayload(1, 2, []byte("x")) {
		t.Error("one payload more than the limit was taken")
	}
	for range 20 {
		a.Send(6, appendMessage(1, 2, 1, make([]byte, 1000)))
	}
	if n := receiveOrFail(t, a.unreachable, "notice"); n != (destination{6, 2}) {
		t.Errorf("notice %v", n)
	}
	before, _ := a.statsOf(2)
	if before.QueuedBytes > 10_000+2000 || before.DroppedFull < 10 {
		t.Errorf("stats: %+v", before)
	}
	// A full bulk queue still leaves room for heartbeats.
	a.Send(6, heartbeatMessage(1, 2, 1))
	if after, _ := a.statsOf(2); after.QueuedMessages != before.QueuedMessages+1 || after.DroppedFull != before.DroppedFull {
		t.Errorf("heartbeat not queued: before %+v, after %+v", before, after)
	}
	// An unknown peer is also reported as unreachable.
	a.Send(6, heartbeatMessage(1, 99, 1))
	pollUntil(t, func() bool { return receiveOrFail(t, a.unreachable, "notice") == destination{6, 99} }, nil)
	if a.SendPayload(1, 99, []byte("x")) {
		t.Error("payload for an unknown node was taken")
	}
}

func TestSlowReceiverBoundsTheSender(t *testing.T) {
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
			t.Fatalf("queue of %d bytes", s.QueuedBytes)
		} else if s.DroppedFull > 0 {
			break
		}
		a.Send(1, appendMessage(1, 2, sent, data))
		sent++
	}
	close(release)
	dropped, _ := a.statsOf(2)
	for i := range sent - dropped.DroppedFull {
		if got := receiveOrFail(t, b.got, "what was queued"); got.msg.GetIndex() != i {
			t.Fatalf("message %d arrived as number %d", got.msg.GetIndex(), i)
		}
	}
}

func TestPanicOfReceiverCostsTheConnectionOnly(t *testing.T) {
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
		t.Errorf("got %v", got.msg)
	}
	if n := b.Stats().Panics; n != 1 {
		t.Errorf("%d panics counted", n)
	}
	if len(a.lost) != 0 {
		t.Error("a connection ended on purpose was reported as a lost peer")
	}
}

func TestMessageOfSomebodyElseEndsTheConnection(t *testing.T) {
	a, b := startConnectedPair(t, nil)
	a.Send(1, heartbeatMessage(3, 2, 1))
	a.waitFor(t, 2, "connected again", func(s PeerStats) bool { return s.Connects == 2 && s.Connected })
	if len(b.got) != 0 {
		t.Error("the message was handed on")
	}
}

func testQueue() *sendQueue {
	l := LaneLimits{Messages: 5000, Bytes: 4 << 20}
	return newSendQueue(l, l, l)
}

func TestUrgentOvertakesBulk(t *testing.T) {
	q := testQueue()
	for i := range 100 {
		if !q.put(LaneBulk, frame{group: raftnode.GroupID(i), queueBytes: 30_000}) {
			t.Fatal("full")
		}
	}
	first := q.take(nil)
	if n := len(first); n == 0 || n*30_000 > batchBulkBytes {
		t.Fatalf("a batch of %d messages: a heartbeat would wait behind all of them", n)
	}
	q.put(LaneApp, frame{kind: kindApp, queueBytes: 1})
	q.put(LaneUrgent, frame{kind: kindRaft, queueBytes: 1})
	second := q.take(nil)
	if second[0].kind != kindRaft || second[1].kind != kindApp {
		t.Fatalf("kinds %d, %d first", second[0].kind, second[1].kind)
	}
	next := raftnode.GroupID(0)
	for batch := append(first, second[2:]...); len(batch) > 0; batch = q.take(nil) {
		for _, f := range batch {
			if f.group != next {
				t.Fatalf("%d came where %d was due", f.group, next)
			}
			next++
		}
	}
	if m, b := q.size(); next != 100 || m != 0 || b != 0 {
		t.Fatalf("took %d, left %d messages, %d bytes", next, m, b)
	}
}

func TestLaneKeepsOrderAndLimitsWhileItMoves(t *testing.T) {
	l := laneQueue{limits: LaneLimits{Messages: 7, Bytes: 100}}
	put, taken := 0, 0
	for round := range 1000 {
		for l.put(frame{group: raftnode.GroupID(put), queueBytes: 10 + round%10}) {
			put++
		}
		if n := len(l.items) - l.head; n > 7 || l.bytes > 100 {
			t.Fatalf("%d messages, %d bytes", n, l.bytes)
		}
		for _, f := range l.take(nil, 1+round%5, 1000) {
			if f.group != raftnode.GroupID(taken) {
				t.Fatalf("%d came where %d was due", f.group, taken)
			}
			taken++
		}
	}
	if cap(l.items) > 64 {
		t.Errorf("the lane grew to %d places for 7 messages", cap(l.items))
	}
}

func TestAMessageLargerThanItsLaneFitsAlone(t *testing.T) {
	l := laneQueue{limits: LaneLimits{Messages: 7, Bytes: 100}}
	if !l.put(frame{queueBytes: 1000}) || l.put(frame{queueBytes: 1}) {
		t.Error("want the first taken, the second refused")
	}
}

func TestClearTellsGroupsOfRaftMessages(t *testing.T) {
	r := newRouter(new(Config{}.withDefaults()))
	q := r.main
	q.put(LaneBulk, frame{kind: kindRaft, group: 3, queueBytes: 1})
	q.put(LaneApp, frame{kind: kindApp, group: 4, queueBytes: 1})
	var groups []raftnode.GroupID
	if n := r.clear(func(g raftnode.GroupID) { groups = append(groups, g) }); n != 2 {
		t.Errorf("%d dropped", n)
	}
	if len(groups) != 1 || groups[0] != 3 || len(q.take(nil)) != 0 {
		t.Errorf("groups %v", groups)
	}
}

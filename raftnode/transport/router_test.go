package transport

import (
	"encoding/binary"
	"testing"

	"pgregory.net/rapid"

	"github.com/conch-lock/conch/raftnode"
)

// routerHarness connects a router to two connections that deliver a frame or a pong only when the test says so.
type routerHarness struct {
	t              *rapid.T
	router         *router
	main, bulk     modelConnection
	sent, received map[flowID]uint64 // the number of messages of each flow
}

type modelConnection struct {
	queue    *sendQueue
	inFlight []frame
	pongs    [][]byte
}

func newRouterHarness(t *rapid.T) *routerHarness {
	r := newRouter(new(Config{}.withDefaults()))
	return &routerHarness{
		t: t, router: r, main: modelConnection{queue: r.main}, bulk: modelConnection{queue: r.bulk},
		sent: map[flowID]uint64{}, received: map[flowID]uint64{},
	}
}

// send queues the next message of a flow. The message carries its number within the flow.
func (h *routerHarness) send(id flowID, bytes int) {
	number := h.sent[id]
	h.sent[id]++
	f := frame{kind: kindRaft, group: id.group, msg: appendMessage(1, 2, number, nil), queueBytes: bytes}
	if id.lane == LaneApp {
		f = frame{kind: kindApp, group: id.group, data: binary.BigEndian.AppendUint64([]byte{id.payloadType}, number), queueBytes: bytes}
	}
	if !h.router.put(f) {
		h.t.Fatalf("the router dropped message %d of flow %+v, want it queued", number, id)
	}
}

// deliver passes one frame of a connection to the peer, and reports whether there was one.
func (h *routerHarness) deliver(c *modelConnection) bool {
	c.inFlight = c.queue.take(c.inFlight)
	if len(c.inFlight) == 0 {
		return false
	}
	f := c.inFlight[0]
	c.inFlight = c.inFlight[1:]
	if f.kind == kindPing {
		c.pongs = append(c.pongs, f.data)
		return true
	}
	id, number := flowOf(&f), f.msg.GetIndex()
	if f.kind == kindApp {
		number = binary.BigEndian.Uint64(f.data[1:])
	}
	if number != h.received[id] {
		h.t.Fatalf("flow %+v: message %d arrived, want message %d", id, number, h.received[id])
	}
	if c == &h.main && f.queueBytes > mainWindowBytes {
		h.t.Fatalf("the main connection carried a message of %d bytes, want at most %d", f.queueBytes, mainWindowBytes)
	}
	h.received[id]++
	return true
}

// returnPong passes one pong of a connection to the router, and reports whether there was one.
func (h *routerHarness) returnPong(c *modelConnection) bool {
	if len(c.pongs) == 0 {
		return false
	}
	h.router.confirm(c.pongs[0])
	c.pongs = c.pongs[1:]
	return true
}

// settle runs the given connections until they carry nothing more.
func (h *routerHarness) settle(connections ...*modelConnection) {
	for busy := true; busy; {
		busy = false
		for _, c := range connections {
			if h.deliver(c) || h.returnPong(c) {
				busy = true
			}
		}
	}
}

// TestRouterKeepsOrderPerGroupAndTypeAcrossTwoConnections also checks that nothing is lost, and that every flow returns to the main
// connection.
func TestRouterKeepsOrderPerGroupAndTypeAcrossTwoConnections(t *testing.T) {
	flows := rapid.SampledFrom([]flowID{{1, LaneBulk, 0}, {2, LaneBulk, 0}, {1, LaneApp, 1}, {1, LaneApp, 2}})
	sizes := rapid.SampledFrom([]int{100, smallMessageBytes, smallMessageBytes + 1, 30 << 10, mainWindowBytes, 100 << 10})
	rapid.Check(t, func(t *rapid.T) {
		h := newRouterHarness(t)
		connections := rapid.SampledFrom([]*modelConnection{&h.main, &h.bulk})
		for range rapid.IntRange(1, 150).Draw(t, "steps") {
			switch rapid.IntRange(0, 3).Draw(t, "action") {
			case 0:
				h.send(flows.Draw(t, "flow"), sizes.Draw(t, "bytes"))
			case 1:
				h.returnPong(connections.Draw(t, "connection"))
			default:
				h.deliver(connections.Draw(t, "connection"))
			}
		}
		h.settle(&h.main, &h.bulk)
		for id, sent := range h.sent {
			if h.received[id] != sent {
				t.Errorf("flow %+v: %d messages arrived, want %d", id, h.received[id], sent)
			}
		}
		if n := len(h.router.diverted); n != 0 {
			t.Errorf("%d flows still use the bulk connection, want none", n)
		}
		if messages, bytes := h.router.size(); messages != 0 || bytes != 0 {
			t.Errorf("%d messages of %d bytes are still queued, want none", messages, bytes)
		}
	})
}

// TestBusyGroupReturnsToMainConnectionAfterLargeMessage keeps a message of a group unconfirmed at all times. After its large entry, the
// group must still leave the bulk connection, where another group's large entry would delay it.
func TestBusyGroupReturnsToMainConnectionAfterLargeMessage(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := newRouterHarness(t)
		busy, other := flowID{group: 1, lane: LaneBulk}, flowID{group: 2, lane: LaneBulk}
		h.send(busy, 1<<20)
		for range rapid.IntRange(3, 20).Draw(t, "rounds") {
			h.send(busy, 200)
			h.deliver(&h.bulk)
			h.returnPong(&h.bulk)
		}
		h.send(other, 1<<20)
		h.send(busy, 200)
		h.settle(&h.main)
		if h.received[busy] != h.sent[busy] {
			t.Errorf("%d messages of the busy group arrived while the bulk connection was stalled, want %d", h.received[busy], h.sent[busy])
		}
	})
}

func TestRouterDropsDuplicatesOfLargeAppendUntilItIsAcknowledged(t *testing.T) {
	r := newRouter(new(Config{}.withDefaults()))
	probe := frame{kind: kindRaft, group: 1, msg: appendMessage(1, 2, 7, nil), queueBytes: 1 << 20}
	for round := range 2 {
		for range 10 {
			r.put(probe)
		}
		frames := r.bulk.take(r.bulk.take(nil))
		if len(frames) != 2 {
			t.Fatalf("round %d: the bulk connection got %d frames, want 2: the append and the ping that confirms it", round, len(frames))
		}
		r.confirm(frames[1].data) // The follower may have dropped the append, so the next copy must be sent.
	}
}

func TestRouterIgnoresPongsThatMatchNoPing(t *testing.T) {
	r := newRouter(new(Config{}.withDefaults()))
	r.put(frame{kind: kindRaft, group: raftnode.GroupID(1), msg: appendMessage(1, 2, 7, nil), queueBytes: 1 << 20})
	for _, marker := range [][]byte{
		{200, 0, 0, 0, 0, 0, 0, 0, 1},
		{byte(bulkTrack), 0, 0, 0, 1, 0, 0, 0, 0},
		{byte(bulkTrack), 255, 0, 0, 0, 0, 0, 0, 0},
	} {
		r.confirm(marker)
		if len(r.diverted) != 1 {
			t.Fatalf("after the pong %x that matches no ping, %d flows use the bulk connection, want still 1", marker, len(r.diverted))
		}
	}
}

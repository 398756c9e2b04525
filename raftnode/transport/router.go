package transport

import (
	"encoding/binary"
	"sync"

	"github.com/conch-lock/conch/raftnode"
)

// Bytes that the kernel has accepted cannot be overtaken. So the main connection to a peer carries only a small window of appends
// and payloads, and the excess takes the bulk connection.
const (
	// mainWindowBytes limits the unconfirmed appends and payloads on the main connection. They take about 50 ms at 10 Mbit/s.
	mainWindowBytes = 64 << 10
	// smallMessageBytes is the size up to which a message may exceed the window, so that a busy group displaces no quiet group.
	smallMessageBytes = 4 << 10
	// markerIntervalBytes is how many bytes a lane of the main connection carries between two markers.
	markerIntervalBytes = mainWindowBytes / 4
)

// router chooses the connection for each message to one peer, and keeps the messages of each flow in order.
//
// A marker is a ping that is queued behind some messages. Its pong confirms that the peer has received them, which needs neither a
// timer nor an estimate of the bandwidth. A flow changes its connection only when its earlier messages are confirmed:
//
//  1. A message that does not fit into the window diverts its flow. It waits until the main connection has confirmed all earlier
//     messages of its lane.
//  2. If the waiting messages of the flow still do not fit, they take the bulk connection. So do later messages, as soon as they
//     do not fit either.
//  3. Later messages that fit wait until the bulk connection has confirmed the flow's messages. The flow then returns to the main
//     connection, where the large messages of other flows cannot delay it.
type router struct {
	main, bulk *sendQueue
	limits     [numLanes]LaneLimits

	mu           sync.Mutex
	useBulk      bool // the bulk connection exists or is expected; otherwise all messages take the main connection
	tracks       [numTracks]track
	diverted     map[flowID]*divertedFlow
	waitingCount int // the number of messages that wait in diverted flows
	waitingBytes int
}

// The tracks are the lanes of the main connection, and the bulk connection. Each delivers its messages in order.
const (
	bulkTrack = int(numLanes)
	numTracks = bulkTrack + 1
)

// track holds positions in a sequence of messages, counted in estimated bytes from the start of the main connection.
type track struct{ queued, marked, confirmed int64 }

func (t *track) unconfirmed() int { return int(t.queued - t.confirmed) }

// flowID identifies messages that must not overtake each other: the appends of a group, or its payloads of one type.
type flowID struct {
	group       raftnode.GroupID
	lane        Lane
	payloadType byte
}

func flowOf(f *frame) flowID {
	id := flowID{group: f.group, lane: f.lane()}
	if len(f.data) > 0 {
		id.payloadType = f.data[0]
	}
	return id
}

// divertedFlow is a flow that has left the main connection.
type divertedFlow struct {
	mainEnd, bulkEnd int64 // the positions of the flow's last message on each connection
	waiting          []frame
	waitingBytes     int
	lastAppend       logPosition // identifies the newest append that had entries
}

// logPosition is the term of an append, and the index of the entry that precedes its entries.
type logPosition struct{ term, index uint64 }

func newRouter(cfg *Config) *router {
	return &router{
		main:     newSendQueue(cfg.Urgent, cfg.App, cfg.Bulk),
		bulk:     newSendQueue(cfg.Urgent, cfg.App, cfg.Bulk),
		limits:   [numLanes]LaneLimits{LaneApp: cfg.App, LaneBulk: cfg.Bulk},
		diverted: map[flowID]*divertedFlow{},
		useBulk:  true,
	}
}

// put queues a message, and returns false if there is no space for it.
func (r *router) put(f frame) bool {
	lane := f.lane()
	if lane == LaneUrgent {
		return r.main.put(lane, f)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	id := flowOf(&f)
	flow := r.diverted[id]
	if flow == nil && (!r.useBulk || r.fitsMain(f.queueBytes)) {
		if !r.main.put(lane, f) {
			return false
		}
		r.countOnMain(lane, f.queueBytes)
		return true
	}
	if !r.hasSpaceToDivert(&f) {
		return false
	}
	if flow == nil {
		flow = &divertedFlow{mainEnd: r.mark(int(lane))}
		r.diverted[id] = flow
	}
	if len(f.msg.GetEntries()) > 0 {
		position := logPosition{f.msg.GetTerm(), f.msg.GetIndex()}
		if position == flow.lastAppend {
			return true // A leader that probes a follower repeats its append after every heartbeat, and one copy is on its way.
		}
		flow.lastAppend = position
	}
	flow.waiting = append(flow.waiting, f)
	flow.waitingBytes += f.queueBytes
	r.waitingCount++
	r.waitingBytes += f.queueBytes
	r.advance(id, flow)
	return true
}

// fitsMain reports whether the main connection may carry that many more bytes now.
func (r *router) fitsMain(bytes int) bool {
	return bytes <= smallMessageBytes || r.tracks[LaneApp].unconfirmed()+r.tracks[LaneBulk].unconfirmed()+bytes <= mainWindowBytes
}

// hasSpaceToDivert applies the limits of a message's lane to all messages that are not written yet.
func (r *router) hasSpaceToDivert(f *frame) bool {
	messages, bytes := r.sizeLocked()
	return r.limits[f.lane()].admit(messages, bytes, f)
}

// countOnMain records that bytes were queued for the main connection, and adds a marker if one is due.
func (r *router) countOnMain(lane Lane, bytes int) {
	t := &r.tracks[lane]
	t.queued += int64(bytes)
	if r.useBulk && t.queued-t.marked >= markerIntervalBytes {
		r.mark(int(lane))
	}
}

// mark makes sure that a marker follows the last message of a track, and returns the position of that message.
func (r *router) mark(number int) int64 {
	t := &r.tracks[number]
	if t.marked == t.queued {
		return t.queued
	}
	t.marked = t.queued
	marker := frame{kind: kindPing, data: binary.BigEndian.AppendUint64([]byte{byte(number)}, uint64(t.queued))}
	if number == bulkTrack {
		r.bulk.push(LaneBulk, marker)
	} else {
		r.main.push(Lane(number), marker)
	}
	return t.queued
}

// markerBytes is the length of a marker's data: the number of the track, and a position.
const markerBytes = 1 + 8

// confirm handles the pong for a marker. It ignores a marker that this router cannot have sent.
func (r *router) confirm(marker []byte) {
	number, position := int(marker[0]), int64(binary.BigEndian.Uint64(marker[1:]))
	r.mu.Lock()
	defer r.mu.Unlock()
	if number >= numTracks || position <= r.tracks[number].confirmed || position > r.tracks[number].marked {
		return
	}
	r.tracks[number].confirmed = position
	for id, flow := range r.diverted {
		r.advance(id, flow)
	}
}

// advance passes the waiting messages of a diverted flow to a connection, if they can overtake no earlier message.
func (r *router) advance(id flowID, flow *divertedFlow) {
	switch {
	case r.tracks[id.lane].confirmed < flow.mainEnd:
	case !r.fitsMain(flow.waitingBytes):
		r.tracks[bulkTrack].queued += int64(flow.waitingBytes)
		r.bulk.push(LaneBulk, r.takeWaiting(flow)...)
		flow.bulkEnd = r.mark(bulkTrack)
		r.bulk.wake()
	case r.tracks[bulkTrack].confirmed >= flow.bulkEnd:
		r.moveToMain(r.takeWaiting(flow))
		delete(r.diverted, id)
	}
}

func (r *router) takeWaiting(flow *divertedFlow) []frame {
	frames := flow.waiting
	r.waitingCount -= len(frames)
	r.waitingBytes -= flow.waitingBytes
	flow.waiting, flow.waitingBytes = nil, 0
	return frames
}

// moveToMain queues messages that were accepted earlier for the main connection.
func (r *router) moveToMain(frames []frame) {
	for _, f := range frames {
		r.main.push(f.lane(), f)
		r.countOnMain(f.lane(), f.queueBytes)
	}
	if len(frames) > 0 {
		r.main.wake()
	}
}

// takeDiverted ends the diversion of all flows, and returns their messages that are not written yet, in order within each flow.
func (r *router) takeDiverted() []frame {
	frames := r.bulk.drain()
	for _, flow := range r.diverted {
		frames = append(frames, r.takeWaiting(flow)...)
	}
	clear(r.diverted)
	t := &r.tracks[bulkTrack]
	t.marked, t.confirmed = t.queued, t.queued
	return frames
}

// setBulkAvailable says whether the peer has accepted a bulk connection. If it has not, the diverted messages and all later
// messages take the main connection.
func (r *router) setBulkAvailable(available bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.useBulk = available
	if !available {
		r.moveToMain(r.takeDiverted())
	}
}

// handleBulkLost drops the diverted messages after the bulk connection has broken. It calls lost with each group whose appends
// may be lost, and returns the number of messages that it dropped.
func (r *router) handleBulkLost(lost func(raftnode.GroupID)) (dropped int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.dropDiverted(lost)
}

func (r *router) dropDiverted(lost func(raftnode.GroupID)) (dropped int) {
	for id := range r.diverted {
		if id.lane == LaneBulk {
			lost(id.group)
		}
	}
	return len(r.takeDiverted())
}

// clear drops all messages after the main connection has ended. It calls lost with the group of each dropped Raft message, and
// returns the number of messages that it dropped.
func (r *router) clear(lost func(raftnode.GroupID)) (dropped int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	dropped = r.dropDiverted(lost)
	for _, f := range r.main.drain() {
		dropped++
		if f.kind == kindRaft {
			lost(f.group)
		}
	}
	r.tracks, r.useBulk = [numTracks]track{}, true
	return dropped
}

// size returns the number and the size of all messages that are not written yet.
func (r *router) size() (messages, bytes int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sizeLocked()
}

func (r *router) sizeLocked() (messages, bytes int) {
	mainMessages, mainBytes := r.main.size()
	bulkMessages, bulkBytes := r.bulk.size()
	return mainMessages + bulkMessages + r.waitingCount, mainBytes + bulkBytes + r.waitingBytes
}

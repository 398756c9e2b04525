package transport

import (
	"sync"

	"go.etcd.io/raft/v3/raftpb"
)

// Lane is a priority class of messages with its own queue. Lanes with lower numbers are written first, and order is preserved
// within a lane.
type Lane int

// The lanes.
const (
	// LaneUrgent carries small, latency-sensitive messages: heartbeats, votes and responses.
	LaneUrgent Lane = iota
	// LaneApp carries the payloads of SendPayload.
	LaneApp
	// LaneBulk carries all appends, including empty ones: a follower would reject an append that overtook its predecessor.
	LaneBulk

	numLanes
)

// Limits on how much one batch takes from a lane. A heartbeat waits behind at most one batch, because the urgent lane is always
// drained completely.
const (
	batchAppBytes  = 256 << 10
	batchBulkBytes = 512 << 10
	batchMessages  = 1024
)

// lane returns the lane of a Raft message or a payload.
func (f *frame) lane() Lane {
	if f.kind == kindApp {
		return LaneApp
	}
	switch f.msg.GetType() {
	case raftpb.MsgApp, raftpb.MsgProp, raftpb.MsgSnap:
		return LaneBulk
	default:
		return LaneUrgent
	}
}

// sendQueue holds the messages that wait to be written to one connection.
type sendQueue struct {
	ready chan struct{} // signaled to wake the writer goroutine

	mu    sync.Mutex
	lanes [numLanes]laneQueue
}

// laneQueue is a FIFO queue with a size limit. The items before index head have already been dequeued.
type laneQueue struct {
	limits LaneLimits
	items  []frame
	head   int
	bytes  int
}

func newSendQueue(urgent, app, bulk LaneLimits) *sendQueue {
	q := &sendQueue{ready: make(chan struct{}, 1)}
	q.lanes[LaneUrgent].limits = urgent
	q.lanes[LaneApp].limits = app
	q.lanes[LaneBulk].limits = bulk
	return q
}

// put appends a frame to a lane, and returns false if the lane is full.
func (q *sendQueue) put(l Lane, f frame) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.lanes[l].put(f)
}

// push appends frames to a lane regardless of its limits.
func (q *sendQueue) push(l Lane, frames ...frame) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, f := range frames {
		q.lanes[l].push(f)
	}
}

// wake wakes the writer goroutine.
func (q *sendQueue) wake() {
	select {
	case q.ready <- struct{}{}:
	default:
	}
}

// take dequeues the next batch of frames and appends it to dst.
func (q *sendQueue) take(dst []frame) []frame {
	q.mu.Lock()
	defer q.mu.Unlock()
	u := &q.lanes[LaneUrgent]
	dst = u.take(dst, u.limits.Messages, u.limits.Bytes)
	dst = q.lanes[LaneApp].take(dst, batchMessages, batchAppBytes)
	return q.lanes[LaneBulk].take(dst, batchMessages, batchBulkBytes)
}

// drain empties the queue, and returns its Raft messages and payloads.
func (q *sendQueue) drain() (frames []frame) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i, l := range q.lanes {
		for _, f := range l.items[l.head:] {
			if f.kind != kindPing {
				frames = append(frames, f)
			}
		}
		q.lanes[i] = laneQueue{limits: l.limits}
	}
	return frames
}

func (q *sendQueue) size() (messages, bytes int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i := range q.lanes {
		messages += len(q.lanes[i].items) - q.lanes[i].head
		bytes += q.lanes[i].bytes
	}
	return messages, bytes
}

func (l *laneQueue) put(f frame) bool {
	if !l.limits.admit(len(l.items)-l.head, l.bytes, &f) {
		return false
	}
	l.push(f)
	return true
}

// admit reports whether a frame fits beside the given messages. A frame always fits into an empty queue, whatever the limits.
func (l LaneLimits) admit(messages, bytes int, f *frame) bool {
	return messages == 0 || (messages < l.Messages && bytes+f.queueBytes <= l.Bytes)
}

func (l *laneQueue) push(f frame) {
	if l.head > 0 && len(l.items) == cap(l.items) {
		moved := copy(l.items, l.items[l.head:])
		clear(l.items[moved:])
		l.items, l.head = l.items[:moved], 0
	}
	l.items = append(l.items, f)
	l.bytes += f.queueBytes
}

// take moves frames to dst until the message or byte limit is reached. It moves at least one frame unless the lane is empty.
func (l *laneQueue) take(dst []frame, messages, bytes int) []frame {
	for taken := 0; l.head < len(l.items); taken++ {
		f := &l.items[l.head]
		if taken > 0 && (taken >= messages || f.queueBytes > bytes) {
			return dst
		}
		bytes -= f.queueBytes
		l.bytes -= f.queueBytes
		dst = append(dst, *f)
		*f = frame{}
		l.head++
	}
	if cap(l.items) > 2*batchMessages {
		l.items = nil // release the memory that a burst allocated
	}
	l.items, l.head = l.items[:0], 0
	return dst
}

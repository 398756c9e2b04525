package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/conch-lock/conch/raftnode"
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

func laneOf(t raftpb.MessageType) Lane {
	switch t {
	case raftpb.MsgApp, raftpb.MsgProp, raftpb.MsgSnap:
		return LaneBulk
	default:
		return LaneUrgent
	}
}

// sendQueue holds the messages that wait to be written to one peer.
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

// clear drops all queued messages and returns their number. It calls lost with the group of each dropped Raft message.
func (q *sendQueue) clear(lost func(raftnode.GroupID)) (dropped int) {
	q.mu.Lock()
	var old [numLanes]laneQueue
	for i := range q.lanes {
		old[i] = q.lanes[i]
		q.lanes[i] = laneQueue{limits: old[i].limits}
	}
	q.mu.Unlock()
	for _, l := range old {
		dropped += len(l.items) - l.head
		for _, f := range l.items[l.head:] {
			if f.kind == kindRaft {
				lost(f.group)
			}
		}
	}
	return dropped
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
	n := len(l.items) - l.head
	// A message always fits in an empty lane, whatever the limit.
	if n > 0 && (n >= l.limits.Messages || l.bytes+f.queueBytes > l.limits.Bytes) {
		return false
	}
	if l.head > 0 && len(l.items) == cap(l.items) {
		moved := copy(l.items, l.items[l.head:])
		clear(l.items[moved:])
		l.items, l.head = l.items[:moved], 0
	}
	l.items = append(l.items, f)
	l.bytes += f.queueBytes
	return true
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

// runConnection dials the peer and writes queued messages until the connection fails. ready reports whether the connection was
// established; err is never nil.
func (p *peer) runConnection(address string) (ready bool, err error) {
	o, err := p.dial(p.ctx, address, rpcMessages)
	if err != nil {
		return false, err
	}
	p.mu.Lock()
	moved := !slices.Contains(p.addresses, address)
	p.out, p.connected, p.lastError = o.conn, true, ""
	p.mu.Unlock()
	if moved { // setAddresses ran during the dial, and found no connection to close
		o.conn.fail(errAddressChanged)
	}
	w := &sender{peer: p, out: o, pingTimer: time.AfterFunc(p.t.cfg.PingInterval, p.queue.wake)}
	defer w.pingTimer.Stop()
	p.mu.Lock()
	p.sender = w
	p.mu.Unlock()
	p.connects.Add(1)
	p.log.Info().Str("address", address).Msg("connected to peer")

	// The peer sends only pongs. Reading continuously detects a closed connection immediately.
	readErr := make(chan error, 1)
	p.t.wg.Go(func() { readErr <- p.readPongs(o) })
	defer context.AfterFunc(p.ctx, func() { _ = o.conn.Close() })()
	err = o.conn.Run(o.conn.ctx, p.queue.ready, nil, w.next)
	if err == nil {
		err = o.conn.failureCause()
	}
	o.close()
	if last := <-readErr; asRejection(p.id, last) != nil {
		err = last
	}

	p.mu.Lock()
	p.out, p.sender, p.connected = nil, nil, false
	p.mu.Unlock()
	return true, o.failureReason(p, err)
}

// readPongs updates the round-trip time from the peer's pongs until the stream ends.
func (p *peer) readPongs(o *frameStream) error {
	var f frame
	for {
		if err := o.receive(&f); err != nil {
			o.conn.fail(fmt.Errorf("stream ended: %w", err))
			return err
		}
		if f.kind == kindPong && len(f.data) == 8 {
			p.roundTrips.record(time.Since(p.t.start) - time.Duration(binary.BigEndian.Uint64(f.data)))
		}
	}
}

// sender writes the queue of a peer to a connection.
type sender struct {
	peer *peer
	out  *frameStream

	// Owned by next.
	batch     []frame
	pingAt    time.Duration // when the next ping is due, counted from Transport.start
	pingTimer *time.Timer   // wakes the writer goroutine for the next ping
}

// next writes a ping if one is due and the next batch of the queue, with one flush.
// It implements [wire.Next].
func (s *sender) next() (wrote bool, err error) {
	if now := time.Since(s.peer.t.start); now >= s.pingAt {
		if err := s.out.write(&frame{kind: kindPing, data: binary.BigEndian.AppendUint64(nil, uint64(now))}); err != nil {
			return false, err
		}
		s.pingAt, wrote = now+s.peer.t.cfg.PingInterval, true
		s.pingTimer.Reset(s.peer.t.cfg.PingInterval)
	}
	s.batch = s.peer.queue.take(s.batch[:0])
	if len(s.batch) > 0 {
		wrote = true
		if err := s.writeBatch(); err != nil {
			return false, err
		}
	}
	if !wrote {
		return false, nil
	}
	return true, s.out.flush()
}

func (s *sender) writeBatch() error {
	p, sent := s.peer, uint64(0)
	for i := range s.batch {
		f := &s.batch[i]
		err := s.out.write(f)
		if err == nil {
			sent++
			continue
		}
		var large *sizeError
		if !errors.As(err, &large) {
			return err
		}
		p.recordOversizedMessage(f, large.size)
		if f.kind == kindRaft {
			p.t.dropped.add(f.group, p.id)
		}
	}
	p.sentMessages.Add(sent)
	p.flushes.Add(1)
	clear(s.batch)
	if cap(s.batch) > 4*batchMessages {
		s.batch = nil // release the memory that a burst allocated
	}
	return nil
}

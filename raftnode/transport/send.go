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

// Lane is a class of messages with a queue of its own. Lower ones are written
// first; within a lane, order is kept.
type Lane int

// The lanes.
const (
	// LaneUrgent has small messages that must not be late: heartbeats, votes and
	// answers.
	LaneUrgent Lane = iota
	// LaneApp has the payloads of SendPayload.
	LaneApp
	// LaneBulk has the log entries. All appends are here, empty ones too: one
	// that overtook another would be refused as a gap.
	LaneBulk

	lanes
)

// What one batch takes from a lane at most, so that a heartbeat waits behind no
// more than one batch. The urgent lane is always taken whole.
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

// queue holds what waits to be written to one peer.
type queue struct {
	ready chan struct{} // has an element when the writer goroutine is to look

	mu    sync.Mutex
	lanes [lanes]lane
}

// lane is a bounded FIFO. Items before head have been taken.
type lane struct {
	limits LaneLimits
	items  []frame
	head   int
	bytes  int
}

func newQueue(urgent, app, bulk LaneLimits) *queue {
	q := &queue{ready: make(chan struct{}, 1)}
	q.lanes[LaneUrgent].limits = urgent
	q.lanes[LaneApp].limits = app
	q.lanes[LaneBulk].limits = bulk
	return q
}

// put reports whether there was room.
func (q *queue) put(l Lane, f frame) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.lanes[l].put(f)
}

// wake wakes the writer goroutine.
func (q *queue) wake() {
	select {
	case q.ready <- struct{}{}:
	default:
	}
}

// take appends the next batch to dst: nothing when the queue is empty.
func (q *queue) take(dst []frame) []frame {
	q.mu.Lock()
	defer q.mu.Unlock()
	u := &q.lanes[LaneUrgent]
	dst = u.take(dst, u.limits.Messages, u.limits.Bytes)
	dst = q.lanes[LaneApp].take(dst, batchMessages, batchAppBytes)
	return q.lanes[LaneBulk].take(dst, batchMessages, batchBulkBytes)
}

// clear drops everything, returns how many messages that were, and calls lost
// with the group of each Raft message among them.
func (q *queue) clear(lost func(raftnode.GroupID)) (dropped int) {
	q.mu.Lock()
	var old [lanes]lane
	for i := range q.lanes {
		old[i] = q.lanes[i]
		q.lanes[i] = lane{limits: old[i].limits}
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

func (q *queue) size() (messages, bytes int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i := range q.lanes {
		messages += len(q.lanes[i].items) - q.lanes[i].head
		bytes += q.lanes[i].bytes
	}
	return messages, bytes
}

func (l *lane) put(f frame) bool {
	n := len(l.items) - l.head
	// A message always fits in an empty lane, whatever the limit.
	if n > 0 && (n >= l.limits.Messages || l.bytes+f.cost > l.limits.Bytes) {
		return false
	}
	if l.head > 0 && len(l.items) == cap(l.items) {
		moved := copy(l.items, l.items[l.head:])
		clear(l.items[moved:])
		l.items, l.head = l.items[:moved], 0
	}
	l.items = append(l.items, f)
	l.bytes += f.cost
	return true
}

// take moves items to dst until either maximum is reached, at least one if
// there is one.
func (l *lane) take(dst []frame, messages, bytes int) []frame {
	for taken := 0; l.head < len(l.items); taken++ {
		f := &l.items[l.head]
		if taken > 0 && (taken >= messages || f.cost > bytes) {
			return dst
		}
		bytes -= f.cost
		l.bytes -= f.cost
		dst = append(dst, *f)
		*f = frame{}
		l.head++
	}
	if cap(l.items) > 2*batchMessages {
		l.items = nil // a burst does not keep its memory
	}
	l.items, l.head = l.items[:0], 0
	return dst
}

// session connects to the peer and writes to it until the connection fails. ready
// reports whether the connection was established; err is never nil.
func (p *peer) session(address string) (ready bool, err error) {
	o, err := p.dial(p.ctx, address, rpcMessages)
	if err != nil {
		return false, err
	}
	p.mu.Lock()
	moved := !slices.Contains(p.addresses, address)
	p.out, p.connected, p.lastError = o.conn, true, ""
	p.mu.Unlock()
	if moved { // by a setAddress that found no connection to close
		o.conn.fail(errMoved)
	}
	w := &sender{peer: p, out: o, alarm: time.AfterFunc(p.t.cfg.PingInterval, p.queue.wake)}
	defer w.alarm.Stop()
	p.mu.Lock()
	p.sender = w
	p.mu.Unlock()
	p.connects.Add(1)
	p.log.Info().Str("address", address).Msg("connected to peer")

	// The peer sends only pongs. Reading all the time notices a closed connection at once.
	heard := make(chan error, 1)
	p.t.wg.Go(func() { heard <- p.hear(o) })
	defer context.AfterFunc(p.ctx, func() { _ = o.conn.Close() })()
	if err = o.conn.Run(o.conn.ctx, p.queue.ready, nil, w.next); err == nil {
		err = o.conn.why()
	}
	o.close()
	if last := <-heard; refusal(p.id, last) != nil {
		err = last
	}

	p.mu.Lock()
	p.out, p.sender, p.connected = nil, nil, false
	p.mu.Unlock()
	return true, o.blame(p, err)
}

// hear receives pongs until the stream ends.
func (p *peer) hear(o *link) error {
	var f frame
	for {
		if err := o.receive(&f); err != nil {
			o.conn.fail(fmt.Errorf("stream ended: %w", err))
			return err
		}
		if f.kind == kindPong && len(f.data) == 8 {
			p.roundTrip.Store(int64(time.Since(p.t.start)) - int64(binary.BigEndian.Uint64(f.data)))
		}
	}
}

// sender writes the queue of a peer to a connection.
type sender struct {
	peer *peer
	out  *link

	// Owned by next.
	batch  []frame
	pingAt time.Duration // when the next ping is due, counted from Transport.start
	alarm  *time.Timer   // wakes the writer goroutine for it
}

// next writes a ping if one is due and the next batch of the queue, with one flush.
// It implements [wire.Next].
func (s *sender) next() (wrote bool, err error) {
	if now := time.Since(s.peer.t.start); now >= s.pingAt {
		if err := s.out.write(&frame{kind: kindPing, data: binary.BigEndian.AppendUint64(nil, uint64(now))}); err != nil {
			return false, err
		}
		s.pingAt, wrote = now+s.peer.t.cfg.PingInterval, true
		s.alarm.Reset(s.peer.t.cfg.PingInterval)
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
		p.tooLarge(f, large.size)
		if f.kind == kindRaft {
			p.t.notices.add(f.group, p.id)
		}
	}
	p.sentMessages.Add(sent)
	p.flushes.Add(1)
	clear(s.batch)
	if cap(s.batch) > 4*batchMessages {
		s.batch = nil // a burst does not keep its memory
	}
	return nil
}

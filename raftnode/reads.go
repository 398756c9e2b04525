package raftnode

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
)

// readContextBytes is the length of a ReadIndex request's context: the replica's random nonce, followed by a sequence number.
const readContextBytes = 16

// readQueue confirms linearizable reads in rounds, one round at a time. Each round is one ReadIndex request: the leader confirms
// that it still leads, and returns its commit index. The response confirms all reads that arrived before the round began. An
// unanswered round is repeated with a new context, because an old response must never confirm newer reads. A late response still
// confirms the reads that arrived before its own round began. Otherwise no read would succeed on a node whose rounds take longer
// than the retry interval.
type readQueue struct {
	retryInterval, timeout time.Duration
	limit                  int
	nonce                  uint64 // random, so that responses to requests from before a restart are ignored

	readIndexCount uint64 // the number of ReadIndex requests started so far
	context        []byte // identifies the ReadIndex request in flight, or is nil
	roundStartedAt time.Duration
	waiting        []waitingRead    // reads that arrived after the current ReadIndex request was sent
	inFlight       []waitingRead    // reads that the current ReadIndex request will confirm
	confirmed      []confirmedReads // reads that wait for their index to be applied, in the order of their confirmation
}

type waitingRead struct {
	done     func(error)
	deadline time.Duration
	round    uint64 // the number of the first round that begins after the read has arrived
}

type confirmedReads struct {
	index uint64
	reads []waitingRead
}

// add queues reads, and rejects reads beyond the limit with ErrBusy.
func (r *readQueue) add(now time.Duration, done []func(error)) {
	for _, d := range done {
		if r.count() >= r.limit {
			d(ErrBusy)
			continue
		}
		r.waiting = append(r.waiting, waitingRead{done: d, deadline: now + r.timeout, round: r.readIndexCount + 1})
	}
}

func (r *readQueue) count() int {
	n := len(r.waiting) + len(r.inFlight)
	for _, c := range r.confirmed {
		n += len(c.reads)
	}
	return n
}

// startRound returns the context for a new ReadIndex request, or nil if no request is needed now. A request that has timed out
// is repeated, and then also covers the reads that arrived meanwhile.
func (r *readQueue) startRound(now time.Duration) []byte {
	if r.context != nil && now-r.roundStartedAt >= r.retryInterval {
		r.cancelRound()
	}
	if r.context != nil || len(r.waiting) == 0 {
		return nil
	}
	r.readIndexCount++
	r.roundStartedAt = now
	r.context = binary.LittleEndian.AppendUint64(make([]byte, 0, readContextBytes), r.nonce)
	r.context = binary.LittleEndian.AppendUint64(r.context, r.readIndexCount)
	r.inFlight, r.waiting = r.waiting, r.inFlight[:0]
	return r.context
}

// cancelRound abandons the ReadIndex request in flight. Its reads wait for the next request.
func (r *readQueue) cancelRound() {
	r.context = nil
	r.waiting = append(r.inFlight, r.waiting...)
	r.inFlight = nil
}

// confirm handles the leader's ReadIndex responses. Each confirms the reads that arrived before its round began.
func (r *readQueue) confirm(states []raft.ReadState) {
	for _, s := range states {
		round, ok := r.roundOf(s.RequestCtx)
		if !ok {
			continue
		}
		n := slices.IndexFunc(r.inFlight, func(w waitingRead) bool { return w.round > round })
		if n < 0 {
			n, r.context = len(r.inFlight), nil
		}
		if n > 0 {
			r.confirmed = append(r.confirmed, confirmedReads{s.Index, r.inFlight[:n:n]})
		}
		r.inFlight = r.inFlight[n:]
	}
}

// roundOf returns the number of the round with the given context, or false if this queue has begun no such round.
func (r *readQueue) roundOf(context []byte) (uint64, bool) {
	if len(context) != readContextBytes || binary.LittleEndian.Uint64(context) != r.nonce {
		return 0, false
	}
	round := binary.LittleEndian.Uint64(context[8:])
	return round, round <= r.readIndexCount
}

// release completes the reads whose index has been applied.
func (r *readQueue) release(applied uint64) {
	for len(r.confirmed) > 0 && r.confirmed[0].index <= applied {
		c := r.confirmed[0]
		r.confirmed = r.confirmed[1:]
		for _, w := range c.reads {
			w.done(nil)
		}
	}
}

// expire fails the reads that have timed out.
func (r *readQueue) expire(now time.Duration) {
	r.waiting = dropExpiredReads(r.waiting, now)
	r.inFlight = dropExpiredReads(r.inFlight, now)
	for i := range r.confirmed {
		r.confirmed[i].reads = dropExpiredReads(r.confirmed[i].reads, now)
	}
}

// dropExpiredReads fails the timed-out reads, which are at the front of the list, and returns the remaining reads.
func dropExpiredReads(list []waitingRead, now time.Duration) []waitingRead {
	for len(list) > 0 && list[0].deadline <= now {
		list[0].done(fmt.Errorf("%w; nothing was read", ErrReadTimeout))
		list = list[1:]
	}
	return list
}

// fail ends all reads with an error.
func (r *readQueue) fail(err error) {
	r.cancelRound()
	all := r.waiting
	for _, c := range r.confirmed {
		all = append(all, c.reads...)
	}
	r.waiting, r.confirmed = nil, nil
	for _, w := range all {
		w.done(err)
	}
}

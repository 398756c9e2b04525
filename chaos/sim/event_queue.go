package sim

import "time"

// eventAction is the effect of an event. Messages implement the interface themselves, which saves an allocation.
type eventAction interface{ execute() }

// funcAction adapts a function to eventAction.
type funcAction func()

func (a funcAction) execute() { a() }

// event is an action that is scheduled for a virtual time.
type event struct {
	at  time.Duration
	seq uint64 // orders simultaneous events by when they were scheduled
	do  eventAction
}

func (e *event) isBefore(o *event) bool { return e.at < o.at || (e.at == o.at && e.seq < o.seq) }

// eventQueue is a 4-ary heap of events, which is faster than a binary heap. Node turns are not in the queue: each node has at most
// one scheduled turn, which any message may move earlier.
type eventQueue []event

func (q *eventQueue) push(e event) {
	l := append(*q, e)
	i := len(l) - 1
	for i > 0 {
		up := (i - 1) / 4
		if !e.isBefore(&l[up]) {
			break
		}
		l[i] = l[up]
		i = up
	}
	l[i] = e
	*q = l
}

// pop takes the first event out.
func (q *eventQueue) pop() event {
	l := *q
	first, last := l[0], l[len(l)-1]
	l[len(l)-1] = event{}
	l = l[:len(l)-1]
	*q = l
	if len(l) == 0 {
		return first
	}
	i := 0
	for {
		best := 4*i + 1
		if best >= len(l) {
			break
		}
		for c := best + 1; c < min(best+4, len(l)); c++ {
			if l[c].isBefore(&l[best]) {
				best = c
			}
		}
		if !l[best].isBefore(&last) {
			break
		}
		l[i] = l[best]
		i = best
	}
	l[i] = last
	return first
}

// nextEvent removes and returns the next event up to a time, or returns the node whose turn comes first. Both results are zero if
// nothing is due.
func (w *world) nextEvent(until time.Duration) (e event, n *node) {
	for _, o := range w.nodes {
		if o.turnSeq == 0 || (n != nil && (o.turnAt > e.at || (o.turnAt == e.at && o.turnSeq > e.seq))) {
			continue
		}
		e.at, e.seq, n = o.turnAt, o.turnSeq, o
	}
	switch {
	case len(w.queue) > 0 && (n == nil || w.queue[0].isBefore(&e)):
		if w.queue[0].at > until {
			return event{}, nil
		}
		return w.queue.pop(), nil
	case n != nil && e.at > until:
		return event{}, nil
	}
	return e, n
}

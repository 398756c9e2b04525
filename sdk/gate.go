package sdk

import (
	"container/list"
	"context"
	"sync"
)

// gate bounds the requests, and their bytes, that await a first answer. The others wait
// in one queue, first in, first out. semaphore.Weighted of golang.org/x/sync bounds one
// quantity only, and two of them in a row would be two queues.
type gate struct {
	mu    sync.Mutex
	room  int // requests
	bytes int
	most  int       // of bytes
	queue list.List // of *gateWaiter
}

type gateWaiter struct {
	bytes int
	in    chan struct{} // closed when there is room
}

func newGate(requests, bytes int) *gate {
	return &gate{room: requests, bytes: bytes, most: bytes}
}

// enter waits for room until the context ends. A request larger than the bound counts
// as large as the bound.
func (g *gate) enter(ctx context.Context, bytes int) error {
	g.mu.Lock()
	bytes = min(bytes, g.most)
	if g.queue.Len() == 0 && g.room > 0 && g.bytes >= bytes {
		g.room--
		g.bytes -= bytes
		g.mu.Unlock()
		return nil
	}
	w := &gateWaiter{bytes: bytes, in: make(chan struct{})}
	place := g.queue.PushBack(w)
	g.mu.Unlock()
	select {
	case <-w.in:
		return nil
	case <-ctx.Done():
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	select {
	case <-w.in: // it was admitted at the same moment
		g.give(w.bytes)
	default:
		g.queue.Remove(place)
		g.admit() // it may have kept back a smaller one
	}
	return causeOf(ctx)
}

// leave gives back the room of one request.
func (g *gate) leave(bytes int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.give(min(bytes, g.most))
}

func (g *gate) give(bytes int) {
	g.room++
	g.bytes += bytes
	g.admit()
}

// admit admits the head of the queue while there is room for it.
func (g *gate) admit() {
	for g.queue.Len() > 0 && g.room > 0 && g.bytes >= g.queue.Front().Value.(*gateWaiter).bytes {
		w := g.queue.Remove(g.queue.Front()).(*gateWaiter)
		g.room--
		g.bytes -= w.bytes
		close(w.in)
	}
}

package sdk

import (
	"container/list"
	"context"
	"sync"

	"github.com/conch-lock/conch/sdk/internal/convert"
)

// semaphore limits both the number and the total size of the requests that are waiting for their first response. Further
// requests wait in one FIFO queue. semaphore.Weighted from golang.org/x/sync limits only one quantity, and chaining two of them
// would create two queues.
type semaphore struct {
	mu        sync.Mutex
	freeSlots int // how many more requests may be admitted
	freeBytes int
	maxBytes  int
	waiters   list.List // of *semaphoreWaiter
}

type semaphoreWaiter struct {
	bytes int
	ready chan struct{} // closed when the waiter is admitted
}

func newSemaphore(requests, bytes int) *semaphore {
	return &semaphore{freeSlots: requests, freeBytes: bytes, maxBytes: bytes}
}

// acquire blocks until a request of the given size is admitted, or ctx is done. A request that exceeds maxBytes counts as
// maxBytes.
func (g *semaphore) acquire(ctx context.Context, bytes int) error {
	g.mu.Lock()
	bytes = min(bytes, g.maxBytes)
	if g.waiters.Len() == 0 && g.freeSlots > 0 && g.freeBytes >= bytes {
		g.freeSlots--
		g.freeBytes -= bytes
		g.mu.Unlock()
		return nil
	}
	w := &semaphoreWaiter{bytes: bytes, ready: make(chan struct{})}
	element := g.waiters.PushBack(w)
	g.mu.Unlock()
	select {
	case <-w.ready:
		return nil
	case <-ctx.Done():
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	select {
	case <-w.ready: // The waiter was admitted just as ctx ended.
		g.releaseLocked(w.bytes)
	default:
		g.waiters.Remove(element)
		g.admitWaiters() // The removed waiter may have blocked a smaller request.
	}
	return convert.Cause(ctx)
}

// release frees the slot and the bytes of one request.
func (g *semaphore) release(bytes int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.releaseLocked(min(bytes, g.maxBytes))
}

func (g *semaphore) releaseLocked(bytes int) {
	g.freeSlots++
	g.freeBytes += bytes
	g.admitWaiters()
}

// admitWaiters admits waiters in FIFO order until the first one does not fit.
func (g *semaphore) admitWaiters() {
	for g.waiters.Len() > 0 && g.freeSlots > 0 && g.freeBytes >= g.waiters.Front().Value.(*semaphoreWaiter).bytes {
		w := g.waiters.Remove(g.waiters.Front()).(*semaphoreWaiter)
		g.freeSlots--
		g.freeBytes -= w.bytes
		close(w.ready)
	}
}

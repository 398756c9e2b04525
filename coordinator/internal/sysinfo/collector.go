package sysinfo

import (
	"context"
	"runtime"
	"sync"
	"time"
)

// minCollectionInterval is the time between the end of one forced garbage collection and the start of the next.
const minCollectionInterval = time.Second

// GarbageCollector forces garbage collections on behalf of all cells and requests of a node, and limits their rate.
type GarbageCollector struct {
	mu             sync.Mutex
	started, ended time.Time // of the last forced collection
}

// Collect runs the garbage collector if the rate limit allows that. It reports whether a collection has started since the call.
func (c *GarbageCollector) Collect() (current bool) { return c.collectAfter(time.Now()) == 0 }

// Await returns once a collection that started after the call has ended, or when ctx ends. Concurrent callers share one collection.
func (c *GarbageCollector) Await(ctx context.Context) {
	called := time.Now()
	for wait := c.collectAfter(called); wait > 0; wait = c.collectAfter(called) {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return
		}
	}
}

// collectAfter makes sure that a collection has started at or after t, and returns 0. If the rate limit prevents that, it returns the
// time until the next collection is allowed.
func (c *GarbageCollector) collectAfter(t time.Time) (wait time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.started.Before(t) {
		return 0
	}
	if since := time.Since(c.ended); since < minCollectionInterval {
		return minCollectionInterval - since
	}
	c.started = time.Now()
	runtime.GC()
	c.ended = time.Now()
	return 0
}

package crontab

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// A group lets minStarting workers be between their read and their command's start. A busy replica thus takes fewer jobs, and the other
// replicas find most jobs taken. A start waits for several round trips, so one more worker is admitted for each latencyPerStart of the
// round-trip time, up to maxStarting.
const (
	minStarting     = 2
	maxStarting     = 16
	latencyPerStart = 10 * time.Millisecond
)

// group is shared by the workers whose jobs have the same connection settings. It paces their starts, and tracks outages.
type group struct {
	store Store
	turns chan struct{} // holds a value for each worker that may begin
	// isRetired is set before the store is closed because no job uses the group any more.
	isRetired atomic.Bool

	mu          sync.Mutex
	width       int           // the number of turns, free or taken
	latency     time.Duration // the shortest read so far; 0 before the first
	lastFailure time.Time     // when an outage last failed a request
	isDown      bool          // the latest request failed because of an outage
}

func newGroup(store Store) *group {
	g := &group{store: store, turns: make(chan struct{}, maxStarting), width: minStarting}
	for range g.width {
		g.turns <- struct{}{}
	}
	return g
}

// takeTurn waits for a turn, and returns a function that ends it and may be called repeatedly. It returns nil if ctx ends first.
func (g *group) takeTurn(ctx context.Context) (end func()) {
	select {
	case <-g.turns:
		return sync.OnceFunc(g.endTurn)
	case <-ctx.Done():
		return nil
	}
}

// endTurn frees a turn, and moves the number of turns towards the number that suits the latency.
func (g *group) endTurn() {
	g.mu.Lock()
	defer g.mu.Unlock()
	target := min(minStarting+int(g.latency/latencyPerStart), maxStarting)
	for g.width--; g.width < target; g.width++ {
		g.turns <- struct{}{}
	}
}

// noteLatency records how long a successful read took.
func (g *group) noteLatency(took time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.latency == 0 || took < g.latency {
		g.latency = max(took, time.Nanosecond)
	}
}

// endOutage records a successful request, and reports whether that request ends an outage.
func (g *group) endOutage() (wasDown bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	wasDown, g.isDown = g.isDown, false
	return wasDown
}

// noteOutage records a request that an outage has failed, and reports whether the outage is new.
func (g *group) noteOutage() (isNew bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	isNew = !g.isDown
	g.isDown, g.lastFailure = true, time.Now()
	return isNew
}

// failedAt returns when an outage last failed a request, or the zero time.
func (g *group) failedAt() time.Time {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.lastFailure
}

package handshake

import (
	"container/list"
	"context"
	"sync"
	"time"
)

const (
	// minBacklog is the number of waiting handshakes that shows a fleet reconnecting faster than the node can serve it. The time
	// of their wait would show that too late: a fleet that still lacks its standbys can be served without long waits.
	minBacklog = 32
	// backlogMemory is how long a backlog counts after it has cleared. It covers the next attempts of clients that timed out, and
	// the random delay after which a holder opens a standby.
	backlogMemory = 10 * time.Second
)

// turns limits how many handshakes compute at a time. The port's connection limit bounds the number of waiters.
type turns struct {
	mu    sync.Mutex
	taken int
	limit func() int
	// The waiters are channels, newest first. Closing a channel hands over a turn.
	regular, standby list.List
	backedUpUntil    time.Time
}

// take waits for a turn. It returns false if ctx is done first.
func (t *turns) take(ctx context.Context, isStandby bool) bool {
	t.mu.Lock()
	if t.taken < t.limit() {
		t.taken++
		t.mu.Unlock()
		return true
	}
	queue, granted := &t.regular, make(chan struct{})
	if isStandby {
		queue = &t.standby
	}
	entry := queue.PushFront(granted)
	t.recordBacklogLocked()
	t.mu.Unlock()
	select {
	case <-granted:
		return true
	case <-ctx.Done():
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	select {
	case <-granted:
		return true
	default:
		queue.Remove(entry)
		return false
	}
}

// release hands a turn to the next waiter.
func (t *turns) release() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.recordBacklogLocked()
	for _, queue := range []*list.List{&t.regular, &t.standby} {
		if next := queue.Front(); next != nil && t.taken <= t.limit() {
			close(queue.Remove(next).(chan struct{}))
			return
		}
	}
	t.taken--
}

func (t *turns) recordBacklogLocked() {
	if t.regular.Len()+t.standby.Len() >= minBacklog {
		t.backedUpUntil = time.Now().Add(backlogMemory)
	}
}

func (t *turns) isBackedUp() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Now().Before(t.backedUpUntil)
}

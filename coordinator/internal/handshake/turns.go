package handshake

import (
	"container/list"
	"context"
	"sync"
	"time"
)

const (
	// backlogWait is the wait for a turn that shows a fleet reconnecting faster than the node can serve it. The length of the queue
	// would not show that, because a node with enough CPU time serves the burst of a connection pool within milliseconds.
	backlogWait = 500 * time.Millisecond
	// backlogMemory is how long a backlog counts after it has cleared. It covers the next attempts of clients that timed out, and
	// the random delay after which a holder opens a standby.
	backlogMemory = 10 * time.Second
)

// turns limits how many handshakes compute at a time. The port's connection limit bounds the number of waiters.
type turns struct {
	mu    sync.Mutex
	taken int
	limit func() int
	// The lists have waiters, newest first.
	regular, standby list.List
	backedUpUntil    time.Time
}

// waiter is a handshake without a turn.
type waiter struct {
	granted chan struct{} // is closed to hand over a turn
	since   time.Time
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
	entry := queue.PushFront(waiter{granted, time.Now()})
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
			close(queue.Remove(next).(waiter).granted)
			return
		}
	}
	t.taken--
}

func (t *turns) recordBacklogLocked() {
	for _, queue := range []*list.List{&t.regular, &t.standby} {
		if oldest := queue.Back(); oldest != nil && time.Since(oldest.Value.(waiter).since) >= backlogWait {
			t.backedUpUntil = time.Now().Add(backlogMemory)
		}
	}
}

func (t *turns) isBackedUp() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.recordBacklogLocked()
	return time.Now().Before(t.backedUpUntil)
}

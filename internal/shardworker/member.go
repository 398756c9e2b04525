package shardworker

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/conch-lock/conch/internal/shardplan"
	"github.com/conch-lock/conch/sdk"
)

// rescueDelay is how long a shard must be available before a worker takes it against the plan. The workers take their turns over
// the same time again.
const rescueDelay = time.Second

// member is a worker while it holds one permit.
type member struct {
	*Config
	permit  *sdk.Lock
	id      uint64
	wakeups chan struct{} // triggers a reconciliation
	running sync.WaitGroup

	mu        sync.Mutex
	workers   []uint64   // in ascending order; empty until the semaphore has been read
	elections []election // by shard; nil until the elections have been read
	slots     []slot     // by shard
}

// election is the latest known state of a shard's election.
type election struct {
	shardplan.Shard
	availableAt time.Time // from when a candidate would be elected at once; zero if there is a leader
}

// slot is this worker's part in one shard.
type slot struct {
	stop       context.CancelCauseFunc // withdraws the candidate or stops the work; nil if there is neither
	leadership *sdk.Leadership         // nil unless the work is running
	watching   bool                    // a goroutine waits for a candidate behind the leadership

	backoff time.Duration // the latest pause after a failure
	retryAt time.Time     // the end of that pause
	idleAt  time.Time     // when the latest campaign or work ended
}

func newMember(c *Config, permit *sdk.Lock) *member {
	return &member{Config: c, permit: permit, id: uint64(permit.Token()), wakeups: make(chan struct{}, 1), slots: make([]slot, c.Shards)}
}

// run reconciles until ctx is done or the permit is lost. It returns the reason after all work has returned.
func (m *member) run(ctx context.Context) error {
	defer m.running.Wait()
	ctx, cancel := withCancelOn(ctx, m.permit.Context())
	defer cancel(nil)
	m.running.Go(func() { m.watch(ctx, sdk.Locks, sdk.One(m.permit.Name()), m.applySemaphore) })
	m.running.Go(func() { m.watch(ctx, sdk.Elections, sdk.Prefix(m.Name+"/"), m.applyElections) })
	for ctx.Err() == nil {
		var due <-chan time.Time
		if next := m.reconcile(ctx); !next.IsZero() {
			due = time.After(time.Until(next))
		}
		select {
		case <-m.wakeups:
		case <-due:
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// update changes the member's state, and triggers a reconciliation.
func (m *member) update(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
	select {
	case m.wakeups <- struct{}{}:
	default:
	}
}

// reconcile takes the steps that the plan requires now. It returns when the next step is due without a change, or the zero time.
func (m *member) reconcile(ctx context.Context) (next time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	rank, isWorker := slices.BinarySearch(m.workers, m.id)
	if !isWorker || m.elections == nil {
		return next
	}
	shards := make([]shardplan.Shard, m.Shards)
	for i, e := range m.elections {
		shards[i] = e.Shard
	}
	now := time.Now()
	for i, planned := range shardplan.Assign(m.workers, shards) {
		s, e := &m.slots[i], m.elections[i]
		isPlanned, hasLeader := planned == m.id, e.availableAt.IsZero()
		switch {
		case s.leadership != nil:
			if !isPlanned && e.Token == uint64(s.leadership.Token()) {
				m.yieldLocked(s, planned)
			}
		case s.stop != nil:
			if !isPlanned && hasLeader && e.Owner != m.id {
				s.stop(errWithdrawn)
			}
		case isPlanned || !hasLeader:
			due := s.retryAt
			if !isPlanned {
				turn := rescueDelay * time.Duration((rank+i)%len(m.workers)) / time.Duration(len(m.workers))
				due = latest(due, latest(e.availableAt, s.idleAt).Add(rescueDelay+turn))
			}
			if !due.After(now) {
				m.startLocked(ctx, i, !isPlanned)
			} else if next.IsZero() || due.Before(next) {
				next = due
			}
		}
	}
	return next
}

// yieldLocked stops the work of a shard that the plan gives to another worker, once a candidate is waiting. Without a candidate, the
// other worker may be unable to run the shard.
func (m *member) yieldLocked(s *slot, to uint64) {
	l := s.leadership
	if queue, _ := l.Contention(); queue.Waiters > 0 {
		s.stop(fmt.Errorf("it moves to worker %d, to even out the shares", to))
		return
	}
	if s.watching {
		return
	}
	s.watching = true
	m.running.Go(func() {
		awaitCandidate(l)
		m.update(func() { s.watching = false })
	})
}

// awaitCandidate returns when a candidate may be waiting behind l, or l has ended. A new candidate changes no revision, so no watch
// reports it.
func awaitCandidate(l *sdk.Leadership) {
	contended := l.Contended()
	var reconnected <-chan time.Time
	if _, err := l.Contention(); err != nil { // The queue is unknown until the client has connected again.
		contended, reconnected = nil, time.After(watchRetryInterval)
	}
	select {
	case <-contended:
	case <-reconnected:
	case <-l.Done():
	}
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// withCancelOn returns a child of parent that is also canceled when other is done, with the cause of other.
func withCancelOn(parent, other context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	stop := context.AfterFunc(other, func() { cancel(context.Cause(other)) })
	return ctx, func(cause error) {
		stop()
		cancel(cause)
	}
}

package shardworker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/internal/shardplan"
	"github.com/conch-lock/conch/sdk"
)

const (
	// rescueDelay is how long a shard must be available before a worker takes it against the plan. The workers take their turns over
	// the same time again.
	rescueDelay = time.Second
	// startDelay is how long a worker that joins an idle group waits for others, so that it does not start their shards too.
	startDelay = 2 * time.Second
)

var errMakesWay = errors.New("its work has failed, and another worker stands by")

// member is a worker while it holds one permit.
type member struct {
	*Worker
	permit  *sdk.Lock
	id      uint64
	wakeups chan struct{} // triggers a reconciliation
	running sync.WaitGroup
	// mayStillWork means that Work has returned after a loss without confirming its stop.
	mayStillWork atomic.Bool

	mu        sync.Mutex
	workers   []uint64   // in ascending order; empty until the semaphore has been read
	elections []election // by shard; nil until the elections have been read
	slots     []slot     // by shard
	startAt   time.Time  // from when the member campaigns
	failedAt  time.Time  // when work last failed under this permit
	watching  bool       // a goroutine waits for a standby behind the permit
}

// election is the latest known state of a shard's election.
type election struct {
	shardplan.Shard
	availableAt time.Time // from when a candidate would be elected at once; zero if there is a leader
	term        uint64
}

func (e election) hasLeader() bool { return e.availableAt.IsZero() }

// slot is this worker's part in one shard.
type slot struct {
	stop       context.CancelCauseFunc // withdraws the candidate or stops the work; nil if there is neither
	leadership *sdk.Leadership         // nil unless the work is running
	watching   bool                    // a goroutine waits for a candidate behind the leadership
	idleAt     time.Time               // when the latest campaign or work ended
}

func newMember(w *Worker, permit *sdk.Lock) *member {
	return &member{
		Worker: w, permit: permit, id: uint64(permit.Token()), wakeups: make(chan struct{}, 1), slots: make([]slot, w.Shards),
		startAt: time.Now().Add(startDelay),
	}
}

// run reconciles until ctx is done, the permit is lost or a standby should get it. It returns the reason after all work has returned.
func (m *member) run(ctx context.Context) error {
	defer m.running.Wait()
	ctx, cancel := withCancelOn(ctx, m.permit.Context())
	defer cancel(nil)
	m.running.Go(func() { m.watch(ctx, sdk.Locks, sdk.One(m.permit.Name()), m.applySemaphore) })
	m.running.Go(func() { m.watch(ctx, sdk.Elections, sdk.Prefix(m.Name+"/"), m.applyElections) })
	for ctx.Err() == nil {
		if m.shouldMakeWay(ctx) {
			return errMakesWay
		}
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
	if now.Before(m.startAt) {
		if len(m.workers) < m.Shards && !slices.ContainsFunc(m.elections, election.hasLeader) {
			return m.startAt
		}
		m.startAt = now
	}
	for i, planned := range shardplan.Assign(m.workers, shards) {
		s, e := &m.slots[i], m.elections[i]
		isPlanned, hasLeader := planned == m.id, e.hasLeader()
		switch {
		case s.leadership != nil:
			if !isPlanned && e.Token == uint64(s.leadership.Token()) {
				m.yieldLocked(ctx, s, planned)
			}
		case s.stop != nil:
			if (!isPlanned || now.Before(m.retries[i].probationEnd)) && hasLeader && e.Owner != m.id {
				s.stop(errWithdrawn)
			}
		case isPlanned || !hasLeader:
			due, isRescue := m.nextCampaignLocked(i, rank, isPlanned)
			if !due.After(now) {
				m.startLocked(ctx, i, isRescue)
			} else if next.IsZero() || due.Before(next) {
				next = due
			}
		}
	}
	return next
}

// nextCampaignLocked returns when to campaign for a shard that is planned for this worker, or has no leader.
func (m *member) nextCampaignLocked(shard, rank int, isPlanned bool) (due time.Time, isRescue bool) {
	e, r := m.elections[shard], m.retries[shard]
	wait := rescueDelay
	switch {
	case e.hasLeader():
		return latest(r.retryAt, r.probationEnd), false
	case time.Now().Before(r.probationEnd):
		wait = 2 * rescueDelay // Otherwise two failing workers could pass the shard back and forth.
	case isPlanned:
		return r.retryAt, false
	}
	turn := (uint64(rank+shard) + e.term) % uint64(len(m.workers)) // The order changes with each term, so that every worker gets to try.
	wait += rescueDelay * time.Duration(turn) / time.Duration(len(m.workers))
	return latest(r.retryAt, latest(e.availableAt, m.slots[shard].idleAt, m.startAt).Add(wait)), true
}

// shouldMakeWay reports whether a standby should get the permit, because this worker has failed and has no shard left.
func (m *member) shouldMakeWay(ctx context.Context) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	isIdle := !slices.ContainsFunc(m.slots, func(s slot) bool { return s.stop != nil })
	isOnProbation := time.Since(m.failedAt) < probationTime
	return isOnProbation && isIdle && len(m.workers) == m.Shards && m.hasWaiterLocked(ctx, m.permit, &m.watching)
}

// yieldLocked stops the work of a shard that the plan gives to another worker, once a candidate is waiting. Without a candidate, the
// other worker may be unable to run the shard.
func (m *member) yieldLocked(ctx context.Context, s *slot, to uint64) {
	if m.hasWaiterLocked(ctx, s.leadership, &s.watching) {
		s.stop(fmt.Errorf("it moves to worker %d, to even out the shares", to))
	}
}

// contendable is a permit or a leadership.
type contendable interface {
	Contended() <-chan struct{}
	Contention() (sdk.Contention, error)
	Done() <-chan struct{}
}

// hasWaiterLocked reports whether another client waits behind held. If not, the next waiter triggers a reconciliation, and watching is
// true until then.
func (m *member) hasWaiterLocked(ctx context.Context, held contendable, watching *bool) bool {
	if queue, _ := held.Contention(); queue.Waiters > 0 {
		return true
	}
	if !*watching {
		*watching = true
		m.running.Go(func() {
			awaitWaiter(ctx, held)
			m.update(func() { *watching = false })
		})
	}
	return false
}

// awaitWaiter returns when another client may be waiting behind held, or held or ctx has ended. A new waiter changes no revision, so no
// watch reports it.
func awaitWaiter(ctx context.Context, held contendable) {
	contended := held.Contended()
	var reconnected <-chan time.Time
	if _, err := held.Contention(); err != nil { // The queue is unknown until the client has connected again.
		contended, reconnected = nil, time.After(watchRetryInterval)
	}
	select {
	case <-contended:
	case <-reconnected:
	case <-held.Done():
	case <-ctx.Done():
	}
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// withCancelOn returns a child of parent that is also canceled when other is done, with the cause of other.
func withCancelOn(parent, other context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	stop := context.AfterFunc(other, func() { cancel(context.Cause(other)) })
	return ctx, func(cause error) {
		stop()
		cancel(cause)
	}
}

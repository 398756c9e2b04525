package recorder

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/chaos/check"
	"github.com/conch-lock/conch/sdk"
)

const (
	// sessionLockDelay is the time that a worker gets to stop. It is short, so that a handover that comes too early is noticed.
	sessionLockDelay = 500 * time.Millisecond
	// maxStopTime limits how long a worker goes on after it has lost a grant.
	maxStopTime = 300 * time.Millisecond
)

// Worker repeats one job, such as contending for a lock. It has its own session, and opens a new session when that session is lost.
type Worker struct {
	Client
	SDK       *sdk.Client
	Rand      *rand.Rand
	TTL       time.Duration
	Pace      time.Duration      // The usual upper limit for holding a lock, and for the pause between jobs.
	Pinned    string             // The only node that the worker connects to. Empty if the worker uses any node.
	OnSession func(*sdk.Session) // Called with every new session. May be nil.
	MustYield func() bool        // Reports whether the worker must release its grant early. May be nil.
	Served    atomic.Int64       // The number of successful requests so far.

	session    *sdk.Session
	values     int
	seen       map[string]string // The last value that the worker saw, by key.
	cachedLock string            // The lock that the worker caches.
	blocks     sync.Map          // The first token of each cachedGrantKey.
}

// Run repeats a job until ctx ends.
func (w *Worker) Run(ctx context.Context, job Job) {
	w.seen = map[string]string{}
	for ctx.Err() == nil {
		jobs[job](w, ctx)
		Sleep(ctx, w.randomDuration(w.Pace))
	}
	if w.session != nil && w.session.Err() != nil {
		w.RecordSessionEnd(w.session, w.Pinned)
	}
}

// Sleep waits for d, or until ctx ends.
func Sleep(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
}

// randomDuration returns a random duration between 0 and limit, inclusive.
func (w *Worker) randomDuration(limit time.Duration) time.Duration {
	return time.Duration(w.Rand.Int64N(int64(limit) + 1))
}

// oneIn returns true with a probability of 1/n.
func (w *Worker) oneIn(n int) bool { return w.Rand.IntN(n) == 0 }

// uniqueValue returns a value that no other call returns. The value contains the PID, because a restarted client counts from 0 again.
func (w *Worker) uniqueValue() string {
	w.values++
	return fmt.Sprintf("%s-%d-%d", w.Name, os.Getpid(), w.values)
}

// currentSession returns the worker's session, and opens a new session if the last session was lost. It returns nil if opening fails.
func (w *Worker) currentSession(ctx context.Context) *sdk.Session {
	if s := w.session; s != nil {
		if s.Err() == nil {
			return s
		}
		w.RecordSessionEnd(s, w.Pinned)
	}
	w.session = w.openSession(ctx, w.TTL)
	return w.session
}

func (w *Worker) openSession(ctx context.Context, ttl time.Duration) *sdk.Session {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	s, err := w.SDK.NewSession(ctx, sdk.WithTTL(ttl), sdk.WithSessionLockDelay(sessionLockDelay))
	if err != nil {
		w.Sink.Count("sessions not opened")
		return nil
	}
	w.Sink.Count("sessions opened")
	if w.OnSession != nil {
		w.OnSession(s)
	}
	return s
}

// heldGrant is a lock or a leadership.
type heldGrant interface {
	ID() int
	Name() string
	Token() sdk.Token
	Session() *sdk.Session
	Done() <-chan struct{}
	Err() error
	Deadline() time.Time
}

// Hold holds a grant for a duration, or until the grant is lost or the worker must yield. After a loss, the worker takes a while to stop.
// Hold writes to the resources that the grant protects, and records until when the client worked under the grant.
func (w *Worker) Hold(ctx context.Context, g heldGrant, hold time.Duration, protected ...string) {
	w.writeProtected(g, protected)
	lastHeld := w.awaitEndOfHold(ctx, g, hold)
	w.writeProtected(g, protected)
	now, err := w.Now(), g.Err()
	if err == nil {
		w.Sink.Until(g.ID(), now)
		return
	}
	// A paused worker stops too late, so only the time that the lock delay promises counts. The deadline of a revoked grant means
	// nothing, because its session may still be renewed.
	var promised check.Time
	if lastHeld != 0 {
		promised = lastHeld + sessionLockDelay
	}
	if w.RecordRevocation(g.Session(), g.Name(), g.Token(), err) {
		w.Sink.Count("notified of an end by an operator")
	} else {
		promised = max(promised, w.toHistoryTime(g.Deadline()))
	}
	Sleep(ctx, rand.N(maxStopTime)) // Several goroutines may hold a cached lock, and w.Rand is not safe for concurrent use.
	w.Sink.Until(g.ID(), min(w.Now(), promised))
	for _, n := range protected { // Write like a process that was paused and has not noticed the loss.
		if w.Sink.Write(n, g.Token()) != nil {
			w.Sink.Count("late writes refused for their token")
		}
	}
}

// yieldCheckInterval is how often a worker that holds a grant calls MustYield.
const yieldCheckInterval = 100 * time.Millisecond

// awaitEndOfHold returns the last time at which the worker saw that it held the grant, or 0 if it never did.
func (w *Worker) awaitEndOfHold(ctx context.Context, g heldGrant, hold time.Duration) (lastHeld check.Time) {
	ctx, cancel := context.WithTimeout(ctx, hold)
	defer cancel()
	for {
		if now := w.Now(); g.Err() == nil {
			lastHeld = now
		}
		select {
		case <-ctx.Done():
			return lastHeld
		case <-g.Done():
			return lastHeld
		case <-time.After(yieldCheckInterval):
			if w.MustYield != nil && w.MustYield() {
				return lastHeld
			}
		}
	}
}

// HolderRejectedCounter counts writes that the resource rejected although the client held the lock before and after the write. Such a
// rejection is a violation, unless an operator revoked the lock.
const HolderRejectedCounter = "the resource refused the token of a client that holds the lock"

// writeProtected writes to the protected resources with the grant's token.
func (w *Worker) writeProtected(g heldGrant, protected []string) {
	for _, n := range protected {
		switch {
		case g.Err() != nil || w.Sink.Write(n, g.Token()) == nil || g.Err() != nil:
		case w.Sink.MayBeRevoked(uint64(g.Session().ID()), uint64(g.Token())):
			w.Sink.Count("writes refused before the holder was notified of an operator")
		default:
			w.Sink.Count(HolderRejectedCounter)
		}
	}
}

// lockAndRelease acquires locks, holds the locks for a while, and releases them.
func (w *Worker) lockAndRelease(
	ctx context.Context, s *sdk.Session, hold time.Duration, try bool, items []check.Item, opts ...sdk.LockOption,
) {
	g, err := w.Lock(ctx, s, try, items, opts...)
	if err != nil {
		return
	}
	w.Served.Add(1)
	var protected []string
	if items[0].Mode == "" {
		protected = g.Names()
	}
	w.Hold(ctx, g, hold, protected...)
	release, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	if g.Err() != nil && w.oneIn(2) {
		_ = g.EndDelay(release) // The worker has stopped working under the lock.
	}
	_ = w.Unlock(release, g) // The history records the outcome.
}

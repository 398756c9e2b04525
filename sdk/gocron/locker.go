package conchcron

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/conch-lock/conch/sdk"
)

// DefaultPrefix is in front of the names of locks and keys.
const DefaultPrefix = "gocron/"

// LockerConfig says how a Locker locks. Every is needed.
type LockerConfig struct {
	// Every is the shortest time between two ticks of a job that is locked
	// here; see the package's promise. Jobs of very different schedules should
	// have a locker each.
	Every time.Duration
	// Prefix comes before the job's name in the name of its lock, and of the
	// key of its last tick; empty: DefaultPrefix. Independent schedules need
	// different ones.
	Prefix string
	// TTL is how long after its death a process loses its locks: 500 ms to 24 h;
	// 0: 10 s.
	TTL time.Duration
	// Labels are shown to operators with the session.
	Labels map[string]string
}

// Locker is a gocron.Locker. It is safe for concurrent use.
type Locker struct {
	client  *sdk.Client
	prefix  string
	ticks   ticks
	session *session

	mu   sync.Mutex
	held map[string]*heldLock // by job name
}

var _ gocron.Locker = (*Locker)(nil)

// NewLocker returns a Locker on a client, which must outlive it. Nothing is
// asked of the cell yet.
func NewLocker(client *sdk.Client, cfg LockerConfig) (*Locker, error) {
	t, err := newTicks(cfg.Every)
	if err != nil {
		return nil, err
	}
	s, err := newSession(client, cfg.TTL, cfg.Labels)
	if err != nil {
		return nil, err
	}
	if cfg.Prefix == "" {
		cfg.Prefix = DefaultPrefix
	}
	return &Locker{client: client, prefix: cfg.Prefix, ticks: t, session: s, held: make(map[string]*heldLock)}, nil
}

// Lock takes the lock of a job for the tick that is due. The error says why the
// job does not run here: ErrLocked, ErrRan, or a failure. Lock does not wait for
// another holder, and waits for the cell for less than half of Every.
func (l *Locker) Lock(ctx context.Context, key string) (gocron.Lock, error) {
	ctx, cancel := context.WithTimeout(ctx, l.ticks.every/2)
	defer cancel()
	s, err := l.session.get(ctx)
	if err != nil {
		return nil, err
	}
	lock, err := s.TryLock(ctx, l.prefix+key)
	if errors.Is(err, sdk.ErrHeld) {
		return nil, fmt.Errorf("%w: %w", ErrLocked, err)
	}
	if err != nil {
		return nil, fmt.Errorf("conchcron: %w", err)
	}
	r, err := l.ticks.take(ctx, l.client, lock, l.prefix+key)
	if err != nil {
		unlock(ctx, lock)
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	h := &heldLock{locker: l, key: key, lock: lock, begun: r}
	l.held[key] = h
	return h, nil
}

// Task makes the function of the job named key, for gocron.NewTask. It calls fn
// with the tick and the token of the lock. It returns ErrLost, and does not call
// fn, if this Locker does not hold the lock of that job: the name must be the one
// given to gocron.WithName.
func (l *Locker) Task(key string, fn Func) func(ctx context.Context) error {
	return func(ctx context.Context) error {
		l.mu.Lock()
		h := l.held[key]
		l.mu.Unlock()
		if h == nil {
			return fmt.Errorf("%w: no job %q is locked here", ErrLost, key)
		}
		// The job enters the lock again with Do, so that closing the session or the client does not hand the lock over while
		// the job runs.
		result := ErrLost
		err := l.client.Do(h.lock.Context(), h.lock.Name(), func(context.Context, sdk.Token) error {
			result = h.begun.do(ctx, fn)
			return nil
		}, sdk.Reentrant())
		if result == ErrLost {
			return fmt.Errorf("%w: %w", ErrLost, err)
		}
		return result
	}
}

// Close cancels the contexts of the running jobs of Task and ends the session, as [sdk.Session.Close] does: the locks are
// released when those jobs have returned, or after the TTL. Later calls of Lock fail with ErrClosed.
func (l *Locker) Close(ctx context.Context) error { return l.session.close(ctx) }

// heldLock is a gocron.Lock.
type heldLock struct {
	locker *Locker
	key    string
	lock   *sdk.Lock
	*begun
}

// Unlock releases the lock, also with a context that is over: gocron calls it
// with such a one when the scheduler stops.
func (h *heldLock) Unlock(ctx context.Context) error {
	h.locker.mu.Lock()
	if h.locker.held[h.key] == h {
		delete(h.locker.held, h.key)
	}
	h.locker.mu.Unlock()
	if h.lock.Err() == nil {
		h.end(ctx, nil)
	}
	return unlock(ctx, h.lock)
}

func unlock(ctx context.Context, lock *sdk.Lock) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	return lock.Unlock(ctx)
}

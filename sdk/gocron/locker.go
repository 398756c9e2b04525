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

// DefaultPrefix is the default prefix of lock names and keys.
const DefaultPrefix = "gocron/"

// LockerConfig configures a Locker. Every is required.
type LockerConfig struct {
	// Every is the shortest interval between two ticks of any job that uses this locker; see the package
	// documentation. Use separate lockers for jobs with very different schedules.
	Every time.Duration
	// Prefix is prepended to a job's name to form the names of its lock and of the key that records its ticks. The
	// default is DefaultPrefix. Independent schedules need different prefixes.
	Prefix string
	// TTL is the session's TTL, from 500 ms to 24 h. The default is 10 s. A dead process keeps its locks for the TTL and the lock
	// delay of 5.5 s, unless it ran under conch supervise.
	TTL time.Duration
	// Labels are attached to the session, where operators can see them.
	Labels map[string]string
}

// Locker implements gocron.Locker. It is safe for concurrent use.
type Locker struct {
	client  *sdk.Client
	prefix  string
	ticks   tickRecorder
	session *lazySession

	mu   sync.Mutex
	held map[string]*heldLock // by job name
}

var _ gocron.Locker = (*Locker)(nil)

// NewLocker returns a Locker, without sending a request. The client must outlive the Locker.
func NewLocker(client *sdk.Client, cfg LockerConfig) (*Locker, error) {
	t, err := newTickRecorder(cfg.Every)
	if err != nil {
		return nil, err
	}
	s, err := newLazySession(client, cfg.TTL, cfg.Labels)
	if err != nil {
		return nil, err
	}
	if cfg.Prefix == "" {
		cfg.Prefix = DefaultPrefix
	}
	return &Locker{client: client, prefix: cfg.Prefix, ticks: t, session: s, held: make(map[string]*heldLock)}, nil
}

// Lock acquires a job's lock for the tick that is due. If the job must not run in this process, it returns
// ErrLocked, ErrRan or another error. Lock does not wait for another holder, and waits for the cluster for less
// than half of Every.
func (l *Locker) Lock(ctx context.Context, key string) (_ gocron.Lock, err error) {
	defer func() { l.ticks.failures.warn(l.client, l.prefix+key, "the job cannot start", err) }()
	ctx, cancel := context.WithTimeout(ctx, l.ticks.beginTimeout)
	defer cancel()
	s, err := l.session.get(ctx)
	if err != nil {
		return nil, err
	}
	lock, err := s.TryLock(ctx, l.prefix+key, sdk.BesideLeader())
	if errors.Is(err, sdk.ErrHeld) {
		return nil, fmt.Errorf("%w: %w", ErrLocked, err)
	}
	if err != nil {
		return nil, fmt.Errorf("conchcron: %w", err)
	}
	r, err := l.ticks.beginRun(ctx, l.client, lock, l.prefix+key)
	if err != nil {
		unlock(ctx, lock)
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	h := &heldLock{locker: l, key: key, lock: lock, activeRun: r}
	l.held[key] = h
	return h, nil
}

// Task wraps fn as the function of the job named key, for gocron.NewTask. The wrapper calls fn with the tick and
// the lock's fencing token. It skips fn and returns ErrLost if this Locker does not hold the job's lock. key must
// be the name passed to gocron.WithName.
func (l *Locker) Task(key string, fn Func) func(ctx context.Context) error {
	return func(ctx context.Context) error {
		l.mu.Lock()
		h := l.held[key]
		l.mu.Unlock()
		if h == nil {
			return fmt.Errorf("%w: this locker does not hold the lock of job %q", ErrLost, key)
		}
		// The job enters the lock again with Do, so that closing the session or the client does not hand the lock over while
		// the job runs.
		result := ErrLost
		err := l.client.Do(h.lock.Context(), h.lock.Name(), func(context.Context, sdk.Token) error {
			result = h.activeRun.runJob(ctx, fn)
			return nil
		}, sdk.Reentrant())
		if result == ErrLost {
			return fmt.Errorf("%w: %w", ErrLost, err)
		}
		return result
	}
}

// Close cancels the contexts of the running jobs of Task and ends the session, as [sdk.Session.Close] does: the locks are
// released when those jobs have returned, or after the TTL and the lock delay. Later calls of Lock fail with ErrClosed.
func (l *Locker) Close(ctx context.Context) error { return l.session.close(ctx) }

// heldLock is a gocron.Lock.
type heldLock struct {
	locker *Locker
	key    string
	lock   *sdk.Lock
	*activeRun
}

// Unlock releases the lock even if ctx is done, because gocron passes a canceled context when the scheduler stops.
func (h *heldLock) Unlock(ctx context.Context) error {
	h.locker.mu.Lock()
	if h.locker.held[h.key] == h {
		delete(h.locker.held, h.key)
	}
	h.locker.mu.Unlock()
	if h.lock.Err() == nil {
		h.recordEnd(ctx, nil)
	}
	return unlock(ctx, h.lock)
}

func unlock(ctx context.Context, lock *sdk.Lock) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	return lock.Unlock(ctx)
}

package shardworker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cenkalti/backoff/v4"

	"github.com/conch-lock/conch/internal/bounds"
	"github.com/conch-lock/conch/internal/shardplan"
	"github.com/conch-lock/conch/internal/sleep"
	"github.com/conch-lock/conch/sdk"
)

const (
	// The pause before a worker joins again doubles from minJoinBackoff to maxJoinBackoff.
	minJoinBackoff = 100 * time.Millisecond
	maxJoinBackoff = 2 * time.Second
	// openTimeout limits each attempt to open a session, which otherwise waits silently while the client cannot connect.
	openTimeout = 10 * time.Second
	// warningInterval is how often the warning about a lasting problem is repeated.
	warningInterval = 30 * time.Second
	// releaseTimeout limits each wait for the cluster to acknowledge a release. The request continues in the background.
	releaseTimeout = 2 * time.Second
)

// Config describes a worker.
type Config struct {
	Client *sdk.Client
	Name   string // the group
	Shards int

	Value  []byte
	Labels map[string]string // of the session
	TTL    time.Duration
	// The session and each of its claims have a lock delay. The work of a lost shard has their sum to stop.
	SessionLockDelay, LockDelay time.Duration
	// HasHealthCheck means that the caller may cancel Run with a cause that wraps sdk.ErrUnhealthy.
	HasHealthCheck bool

	// Work runs in its own goroutine while the worker leads a shard. It must return when ctx is done. After a loss,
	// Work must call [Shard.EndDelay] if nothing of its work is still running. An error before ctx is done is a failure.
	Work func(ctx context.Context, s Shard) error
	// Redact converts a failure of Work to the error that the election's history shows to all observers.
	Redact func(error) error
	// Log reports an event of the group or of the shard with the given name. It must be safe for concurrent use.
	Log func(level slog.Level, name, event string)
}

// Shard is a shard that the worker leads.
type Shard struct {
	Index      int
	Leadership *sdk.Leadership
	Permit     *sdk.Lock // the worker's membership
	// Held is canceled shortly after the leadership or the permit is lost. The work then has the lock delay to stop.
	Held context.Context

	hasStopped *atomic.Bool // EndDelay was called
}

// EndDelay confirms that the shard's work has stopped, so that the next owner of a lost shard can start.
func (s Shard) EndDelay(ctx context.Context) error {
	s.hasStopped.Store(true)
	if s.Leadership.Err() == nil { // The worker resigns.
		return nil
	}
	return s.Leadership.EndDelay(ctx)
}

// Check returns an error that wraps sdk.ErrInvalid if no worker can run with the configuration.
func (c *Config) Check() error {
	var problem string
	switch nameErr := bounds.CheckName(c.Name); {
	case nameErr != nil:
		problem = fmt.Sprintf("the name must be %v", nameErr)
	case len(shardplan.SemaphoreName(c.Name)) > bounds.Name:
		problem = fmt.Sprintf("the name must be at most %d bytes, got %d", bounds.Name-len(shardplan.SemaphoreName("")), len(c.Name))
	case c.Name[len(c.Name)-1] == '/':
		problem = fmt.Sprintf("the name %q must not end in a slash", c.Name)
	case c.Shards < 1 || c.Shards > shardplan.MaxShards:
		problem = fmt.Sprintf("the number of shards must be between 1 and %d, got %d", shardplan.MaxShards, c.Shards)
	case len(c.Value) > sdk.MaxValue:
		problem = fmt.Sprintf("the value must be at most %d bytes, got %d", sdk.MaxValue, len(c.Value))
	default:
		return nil
	}
	return fmt.Errorf("%w: %s", sdk.ErrInvalid, problem)
}

// Worker is one worker of a group. It remembers its failures when it joins again, also in a later call of Run.
type Worker struct {
	Config

	// While the worker is a member, member.mu guards these fields.
	retries     []retryState // by shard; nil before the first call of Run
	unhealthyAt time.Time    // when the worker last left because of its health check
}

// New returns a worker that has not joined yet.
func New(c Config) *Worker { return &Worker{Config: c} }

// Run works until ctx is done, and then returns the cause. It joins the group again after the loss of its session or permit, and
// returns earlier only with an error that a retry cannot cure. No call of Work is running when Run returns.
func (w *Worker) Run(ctx context.Context) error {
	if err := w.Check(); err != nil {
		return err
	}
	if w.retries == nil {
		w.retries = make([]retryState, w.Shards)
	}
	warn := w.newWarner()
	pause := backoff.NewExponentialBackOff(
		backoff.WithInitialInterval(minJoinBackoff), backoff.WithMaxInterval(maxJoinBackoff),
		backoff.WithMultiplier(2), backoff.WithRandomizationFactor(0), backoff.WithMaxElapsedTime(0))
	for {
		joined, err := w.joinAndWork(ctx)
		switch {
		case ctx.Err() != nil:
			if errors.Is(context.Cause(ctx), sdk.ErrUnhealthy) {
				w.recordUnhealthy(time.Now())
			}
			return context.Cause(ctx)
		case isPermanent(err):
			return err
		case joined:
			pause.Reset()
		default:
			warn("waiting to join: " + err.Error())
		}
		sleep.For(ctx, pause.NextBackOff())
	}
}

// newWarner returns a function that logs a warning about the group, but repeats the previous warning only after warningInterval.
func (c *Config) newWarner() func(event string) {
	var logged string
	var loggedAt time.Time
	return func(event string) {
		if event != logged || time.Since(loggedAt) >= warningInterval {
			logged, loggedAt = event, time.Now()
			c.Log(slog.LevelWarn, c.Name, event)
		}
	}
}

// isPermanent reports whether another attempt to join would fail in the same way.
func isPermanent(err error) bool {
	if errors.Is(err, context.DeadlineExceeded) { // The client keeps connecting, and reads its credential again each time.
		return false
	}
	permanent := []error{sdk.ErrInvalid, sdk.ErrClosed, sdk.ErrCellNotFound, sdk.ErrPermissionDenied, sdk.ErrUnauthenticated}
	return slices.ContainsFunc(permanent, func(target error) bool { return errors.Is(err, target) })
}

// joinAndWork acquires a permit in a new session, and leads shards until ctx is done or the permit is lost. The error is never nil.
func (w *Worker) joinAndWork(ctx context.Context) (joined bool, err error) {
	openCtx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	opts := []sdk.SessionOption{sdk.WithTTL(w.TTL), sdk.WithLabels(w.Labels)}
	if w.SessionLockDelay != sdk.DefaultLockDelay { // The option would keep conch supervise from ending the session.
		opts = append(opts, sdk.WithSessionLockDelay(w.SessionLockDelay))
	}
	session, err := w.Client.NewSession(openCtx, opts...)
	if err != nil {
		return false, err
	}
	defer release(session.Close)
	permit, err := w.acquirePermit(ctx, session)
	if err != nil {
		return false, err
	}
	m := newMember(w, permit)
	defer m.releasePermit() // Workers with another number of shards may start then, so all work must have returned.
	if err := w.checkOlderPermits(ctx, permit); err != nil {
		return false, err
	}

	w.Log(slog.LevelInfo, w.Name, fmt.Sprintf("joined as worker %d", permit.Token()))
	err = m.run(ctx)
	level := slog.LevelInfo
	if ctx.Err() == nil {
		level = slog.LevelWarn
	}
	w.Log(level, w.Name, fmt.Sprintf("left the group: %v", err))
	return true, err
}

// release calls a function that gives something up. If the cluster does not acknowledge that, the session's expiry has the same effect.
func release(giveUp func(context.Context) error) {
	ctx, cancel := context.WithTimeout(context.Background(), releaseTimeout)
	defer cancel()
	_ = giveUp(ctx)
}

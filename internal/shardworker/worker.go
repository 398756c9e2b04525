package shardworker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"github.com/conch-lock/conch/bounds"
	"github.com/conch-lock/conch/internal/shardplan"
	"github.com/conch-lock/conch/sdk"
)

const (
	// The pause before a worker joins again doubles from minJoinBackoff to maxJoinBackoff.
	minJoinBackoff = 100 * time.Millisecond
	maxJoinBackoff = 2 * time.Second
	// releaseTimeout limits each wait for the cluster to acknowledge a release. The request continues in the background.
	releaseTimeout = 2 * time.Second
)

// Config describes a worker.
type Config struct {
	Client *sdk.Client
	Name   string // the group
	Shards int

	Value          []byte
	Labels         map[string]string // of the session
	TTL, LockDelay time.Duration
	// HasHealthCheck means that the caller may cancel Run with a cause that wraps sdk.ErrUnhealthy.
	HasHealthCheck bool

	// Work runs in its own goroutine while the worker leads a shard. It must return when ctx is done. After the loss of the leadership,
	// Work must call EndDelay itself if nothing of its work is still running.
	Work func(ctx context.Context, s Shard) error
	// Log reports an event of the group or of the shard with the given name. It must be safe for concurrent use.
	Log func(level slog.Level, name, event string)
}

// Shard is a shard that the worker leads.
type Shard struct {
	Index      int
	Leadership *sdk.Leadership
	Permit     *sdk.Lock // the worker's membership
	// Held is canceled shortly after the leadership or the permit is lost. Only the lock delay then keeps other workers out.
	Held context.Context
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

// Run is a worker until ctx is done, and then returns the cause. It joins the group again after the loss of its session or permit, and
// returns earlier only with an error that a retry cannot cure. No call of Work is running when Run returns.
func Run(ctx context.Context, c Config) error {
	if err := c.Check(); err != nil {
		return err
	}
	backoff, logged := minJoinBackoff, ""
	for {
		joined, err := c.joinAndWork(ctx)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case isPermanent(err):
			return err
		case joined:
			backoff, logged = minJoinBackoff, ""
		case err.Error() != logged:
			logged = err.Error()
			c.Log(slog.LevelWarn, c.Name, "waiting to join: "+logged)
		}
		sleep(ctx, backoff)
		backoff = min(2*backoff, maxJoinBackoff)
	}
}

// isPermanent reports whether another attempt to join would fail in the same way.
func isPermanent(err error) bool {
	permanent := []error{sdk.ErrInvalid, sdk.ErrClosed, sdk.ErrCellNotFound, sdk.ErrPermissionDenied, sdk.ErrUnauthenticated}
	return slices.ContainsFunc(permanent, func(target error) bool { return errors.Is(err, target) })
}

// joinAndWork acquires a permit in a new session, and leads shards until ctx is done or the permit is lost. The error is never nil.
func (c *Config) joinAndWork(ctx context.Context) (joined bool, err error) {
	session, err := c.Client.NewSession(ctx, sdk.WithTTL(c.TTL), sdk.WithLabels(c.Labels))
	if err != nil {
		return false, err
	}
	defer release(session.Close)
	permit, err := c.acquirePermit(ctx, session)
	if err != nil {
		return false, err
	}
	defer release(permit.Unlock) // Workers with another number of shards may start then, so all work must have returned.
	if err := c.checkOlderPermits(ctx, permit); err != nil {
		return false, err
	}

	c.Log(slog.LevelInfo, c.Name, fmt.Sprintf("joined as worker %d", permit.Token()))
	err = newMember(c, permit).run(ctx)
	level := slog.LevelInfo
	if permit.Err() != nil {
		level = slog.LevelWarn
	}
	c.Log(level, c.Name, fmt.Sprintf("left the group: %v", err))
	return true, err
}

// acquirePermit waits until the session holds a permit of the group's semaphore.
func (c *Config) acquirePermit(ctx context.Context, session *sdk.Session) (*sdk.Lock, error) {
	name := shardplan.SemaphoreName(c.Name)
	options := []sdk.LockOption{
		sdk.Permits(1, c.Shards), sdk.WithLockDelay(c.LockDelay),
		sdk.WithLockLabels(map[string]string{shardplan.CountLabel: strconv.Itoa(c.Shards)}),
	}
	permit, err := session.TryLock(ctx, name, options...)
	if errors.Is(err, sdk.ErrHeld) {
		c.Log(slog.LevelInfo, c.Name, "standing by: there are as many workers as shards, or the lock delay of a lost worker is running")
		permit, err = session.Lock(ctx, name, options...)
	}
	if errors.Is(err, sdk.ErrCapacityMismatch) {
		return nil, c.otherCountError() // The cluster's message may recommend a resize, which would not help.
	}
	return permit, err
}

// checkOlderPermits returns an error if a worker with another number of shards held a permit when this permit was granted. The
// semaphore's capacity prevents that, unless an operator has resized the semaphore.
func (c *Config) checkOlderPermits(ctx context.Context, permit *sdk.Lock) error {
	record, err := c.Client.Get(ctx, permit.Name(), sdk.InSpace(sdk.Locks), sdk.AtRevision(permit.Revision()))
	if err != nil {
		return err
	}
	semaphore, err := sdk.LockOf(record)
	if err != nil {
		return err
	}
	for _, h := range semaphore.Holders {
		if h.Token < permit.Token() && !c.hasSameCount(h) {
			return c.otherCountError()
		}
	}
	return nil
}

// hasSameCount reports whether the holder of a permit is a worker with this worker's number of shards.
func (c *Config) hasSameCount(h sdk.Holder) bool {
	return h.Labels[shardplan.CountLabel] == strconv.Itoa(c.Shards)
}

func (c *Config) otherCountError() error {
	return fmt.Errorf("%s is in use with a number of shards other than %d: use the same number, or stop all its workers",
		shardplan.SemaphoreName(c.Name), c.Shards)
}

// release calls a function that gives something up. If the cluster does not acknowledge that, the session's expiry has the same effect.
func release(giveUp func(context.Context) error) {
	ctx, cancel := context.WithTimeout(context.Background(), releaseTimeout)
	defer cancel()
	_ = giveUp(ctx)
}

// sleep waits until d has passed or ctx is done.
func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

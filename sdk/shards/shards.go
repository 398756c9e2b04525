package shards

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/conch-lock/conch/internal/shardworker"
	"github.com/conch-lock/conch/sdk"
)

// endDelayTimeout limits the wait for the cluster to end the lock delay of a lost shard.
const endDelayTimeout = 2 * time.Second

// Option configures a worker.
type Option func(*options)

type options struct {
	value                       []byte
	ttl                         time.Duration
	sessionLockDelay, lockDelay time.Duration
	logger                      *slog.Logger
}

// WithValue sets the value that observers see for each shard of this worker, such as the worker's address.
func WithValue(value []byte) Option { return func(o *options) { o.value = slices.Clone(value) } }

// WithTTL sets the TTL of the worker's session. The shards of a crashed worker move after the TTL and the lock delay. The default is
// [sdk.DefaultTTL].
func WithTTL(ttl time.Duration) Option { return func(o *options) { o.ttl = ttl } }

// WithLockDelay sets how long after its deadline the function of a lost shard may take to return, before the next owner starts. The
// default is [sdk.DefaultLockDelay].
func WithLockDelay(d time.Duration) Option {
	return func(o *options) { o.sessionLockDelay, o.lockDelay = 0, d }
}

// WithLogger sets the logger that reports which shards the worker gains and gives up, and why. The default is [slog.Default].
func WithLogger(logger *slog.Logger) Option { return func(o *options) { o.logger = logger } }

// Lead joins the group name, which has 1 to 1,024 shards, and works until ctx is done. For each shard that this worker leads, it runs fn
// in a goroutine. Shards are numbered from 0.
//
// The context passed to fn is canceled when the shard moves, the leadership is lost or ctx is done, and context.Cause returns the
// reason. fn must then return promptly. If fn returns earlier, with any result, another worker takes the shard. This worker tries
// again after a backoff of 4 s, which doubles up to a minute until a call lasts for 30 s. If the result is an error, this worker
// does not take the shard from a live owner for 8 minutes, and the cluster warns after the shard's fourth failure in a row.
//
// If no shard has an owner, Lead first waits up to 2 s for other workers.
//
// When ctx is done, Lead waits for all calls of fn, leaves the group, and returns an error that wraps the context's error. Close the
// client only after that. Lead joins again after an outage, and returns early only if a retry cannot succeed: an argument is invalid,
// the client is closed, the cell does not exist, or the client may not join the group.
func Lead(
	ctx context.Context, client *sdk.Client, name string, count int, fn func(ctx context.Context, shard int, token sdk.Token) error,
	opts ...Option,
) error {
	o := options{ttl: sdk.DefaultTTL, sessionLockDelay: sdk.DefaultLockDelay}
	for _, opt := range opts {
		opt(&o)
	}
	if client == nil || fn == nil {
		return fmt.Errorf("lead shards of %q: %w: the client and the function must not be nil", name, sdk.ErrInvalid)
	}
	logger := cmp.Or(o.logger, slog.Default())
	err := shardworker.New(shardworker.Config{
		Client: client, Name: name, Shards: count, Value: o.value, TTL: o.ttl, SessionLockDelay: o.sessionLockDelay, LockDelay: o.lockDelay,
		Work: func(ctx context.Context, s shardworker.Shard) error {
			defer confirmStop(s)
			return fn(ctx, s.Index, s.Leadership.Token())
		},
		Redact: func(error) error { return errors.New("the function returned an error") },
		Log:    func(level slog.Level, name, event string) { logger.Log(ctx, level, name+": "+event) },
	}).Run(ctx)
	if ctx.Err() != nil && !errors.Is(err, ctx.Err()) {
		err = fmt.Errorf("%w: %w", ctx.Err(), err)
	}
	return fmt.Errorf("lead shards of %q: %w", name, err)
}

// confirmStop lets the next owner of a lost shard start before the lock delay is over.
func confirmStop(s shardworker.Shard) {
	ctx, cancel := context.WithTimeout(context.Background(), endDelayTimeout)
	defer cancel()
	_ = s.EndDelay(ctx) // If the request is lost, the delay runs to its end.
}

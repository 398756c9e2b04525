package conchcron

import (
	"context"
	"fmt"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// closeTimeout limits how long releasing a lock, or recording the end of a job, may take.
const closeTimeout = 5 * time.Second

// lazySession opens a session on first use, and opens a new session if that one is lost.
type lazySession struct {
	client *sdk.Client
	opts   []sdk.SessionOption
	mutex  chan struct{} // receive to lock and send to unlock, so that a context can cancel the wait

	current *sdk.Session // guarded by mutex
	closed  bool
}

func newLazySession(client *sdk.Client, ttl time.Duration, labels map[string]string) (*lazySession, error) {
	if ttl == 0 {
		ttl = sdk.DefaultTTL
	}
	if ttl < sdk.MinTTL || ttl > sdk.MaxTTL {
		return nil, fmt.Errorf("conchcron: invalid TTL %v: must be between %v and %v, or 0 for the default of %v",
			ttl, sdk.MinTTL, sdk.MaxTTL, sdk.DefaultTTL)
	}
	k := &lazySession{client: client, opts: []sdk.SessionOption{sdk.WithTTL(ttl), sdk.WithLabels(labels)}, mutex: make(chan struct{}, 1)}
	k.mutex <- struct{}{}
	return k, nil
}

// get returns the session, and opens it when there is none.
func (k *lazySession) get(ctx context.Context) (*sdk.Session, error) {
	select {
	case <-k.mutex:
		defer func() { k.mutex <- struct{}{} }()
	case <-ctx.Done():
		return nil, fmt.Errorf("conchcron: cannot open a session: %w", context.Cause(ctx))
	}
	if k.closed {
		return nil, ErrClosed
	}
	if k.current != nil && k.current.Err() == nil {
		return k.current, nil
	}
	s, err := k.client.NewSession(ctx, k.opts...)
	if err != nil {
		return nil, fmt.Errorf("conchcron: %w", err)
	}
	k.current = s
	return s, nil
}

// close closes the session, and prevents get from opening another.
func (k *lazySession) close(ctx context.Context) error {
	select {
	case <-k.mutex:
		defer func() { k.mutex <- struct{}{} }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	k.closed = true
	if k.current == nil || k.current.Err() != nil {
		return nil
	}
	return k.current.Close(ctx)
}

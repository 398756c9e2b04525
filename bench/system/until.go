package system

import (
	"context"
	"errors"
	"time"
)

const (
	attemptTimeout = 2 * time.Second       // the timeout of one attempt
	retryInterval  = 20 * time.Millisecond // the pause between two attempts
)

// Until calls done every few milliseconds until done returns nil or ctx ends. If ctx ends first, the error includes the
// last error of done.
func Until(ctx context.Context, done func(ctx context.Context) error) error {
	for {
		try, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := done(try)
		cancel()
		if err == nil {
			return nil
		}
		if stop := waitBeforeRetry(ctx); stop != nil {
			return errors.Join(stop, err)
		}
	}
}

func waitBeforeRetry(ctx context.Context) error {
	t := time.NewTimer(retryInterval)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-t.C:
		return nil
	}
}

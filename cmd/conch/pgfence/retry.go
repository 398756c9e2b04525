package pgfence

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/cenkalti/backoff/v4"
)

const (
	// AdvanceTimeout limits all steps and attempts of an advance together.
	AdvanceTimeout = time.Minute
	// The delay between two attempts doubles from minRetryDelay to maxRetryDelay.
	minRetryDelay, maxRetryDelay = 100 * time.Millisecond, 2 * time.Second
)

// retry repeats an attempt that fails with a retryable error, for up to AdvanceTimeout. An attempt connects within connectCtx, and runs
// its statements within ctx.
//
// outageTimeout limits only the retries of an unavailable database. The first attempt may have to wake the database, and a takeover
// waits for the previous holder, so both have the whole time.
func retry(ctx context.Context, outageTimeout time.Duration, warn func(string), attempt func(ctx, connectCtx context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, AdvanceTimeout)
	defer cancel()
	outageCtx, cancelOutage := context.WithTimeout(ctx, outageTimeout)
	defer cancelOutage()
	var previous error
	connectCtx := ctx
	delay := backoff.NewExponentialBackOff(
		backoff.WithInitialInterval(minRetryDelay), backoff.WithMaxInterval(maxRetryDelay),
		backoff.WithMultiplier(2), backoff.WithRandomizationFactor(0), backoff.WithMaxElapsedTime(0))
	for {
		err := attempt(ctx, connectCtx)
		retryCtx, timeout := outageCtx, min(outageTimeout, AdvanceTimeout)
		if isBlocked(err) {
			retryCtx, timeout = ctx, AdvanceTimeout
		}
		switch {
		case !isRetryable(err):
			return err
		case retryCtx.Err() != nil && connectCtx.Err() != nil:
			return cmp.Or(previous, err) // An interrupted attempt does not know the cause.
		case retryCtx.Err() != nil:
			return err
		case previous == nil:
			warn(fmt.Sprintf("retrying --fence for up to %gs: %v", timeout.Seconds(), err))
		}
		previous, connectCtx = err, retryCtx
		select {
		case <-time.After(delay.NextBackOff()):
		case <-retryCtx.Done():
			return err
		}
	}
}

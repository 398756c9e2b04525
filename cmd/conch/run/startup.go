package run

import (
	"context"
	"time"
)

// reachCluster calls connect, which makes the first contact with the cluster within --timeout. If the request waits for the cluster,
// reachCluster retries in an outage, and calls warn from time to time, because a mistyped address looks the same.
func (r *Request) reachCluster(ctx context.Context, a *Program, connect func(context.Context) error, warn func(error)) error {
	var backoff retryBackoff
	var warnedAt time.Time
	for {
		attempt, cancel := context.WithTimeout(ctx, a.Timeout)
		err := connect(attempt)
		if err == nil || !r.WaitsForCluster || ctx.Err() != nil || !isTransientOutage(err) {
			cancel()
			return err
		}
		if time.Since(warnedAt) >= outageWarningInterval {
			warnedAt = time.Now()
			warn(err)
		}
		select { // An attempt that has used up its time needs no pause.
		case <-time.After(backoff.next(0)):
		case <-attempt.Done():
		}
		cancel()
	}
}

package shardworker

import "time"

const (
	// The pause after a shard's work has ended by itself doubles from minBackoff to maxBackoff, and is reset by a run of
	// backoffResetAfter. minBackoff leaves every other worker its turn to rescue the shard.
	minBackoff        = 4 * rescueDelay
	maxBackoff        = time.Minute
	backoffResetAfter = 30 * time.Second
	// probationTime is how long a worker does not take a shard from a live owner after failing at it. Work that needs up to two
	// minutes to fail then costs a shard at most a fifth of its time, and shares are even within ten minutes after a repair.
	probationTime = 8 * time.Minute
)

// retryState is what a worker remembers of its attempts at one shard.
type retryState struct {
	backoff      time.Duration // the latest pause
	retryAt      time.Time     // the end of that pause
	probationEnd time.Time     // until when the worker leaves the shard to a live owner
}

// recordAttempt returns how long the worker backs off from a shard after an attempt.
func (w *Worker) recordAttempt(shard int, a attempt, now time.Time) time.Duration {
	r := &w.retries[shard]
	if a.ran >= backoffResetAfter {
		r.backoff = 0
	}
	if a.ended == "" {
		return 0
	}
	if a.hasFailed {
		r.probationEnd = now.Add(probationTime)
	}
	r.backoff = min(max(2*r.backoff, minBackoff), maxBackoff)
	r.retryAt = now.Add(r.backoff)
	return r.backoff
}

// recordUnhealthy puts a worker on probation for all shards if it keeps failing its health check. A check for hung work succeeds
// again as soon as that work has been stopped. The window also covers the first attempt after a probation.
func (w *Worker) recordUnhealthy(now time.Time) {
	if now.Sub(w.unhealthyAt) < 2*probationTime {
		for i := range w.retries {
			w.retries[i].probationEnd = now.Add(probationTime)
		}
	}
	w.unhealthyAt = now
}

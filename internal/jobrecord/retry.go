package jobrecord

import "time"

// The backoff after a failed run doubles with each attempt, within these limits.
const (
	minRetryBackoff = time.Second
	maxRetryBackoff = 5 * time.Minute
)

// maxRetryPenalty limits how much longer than the others the caller of a failed run waits. The penalty lets another machine take
// the next attempt, because the cause of a failure is often local.
const maxRetryPenalty = 2 * time.Second

// HasAttemptsLeft reports whether another attempt may follow a run. maxAttempts limits the runs of all callers in one period, and
// is 0 for no limit.
func HasAttemptsLeft(run Run, maxAttempts int) bool {
	return maxAttempts <= 0 || run.Attempt < maxAttempts
}

// RetryPolicy decides when a caller repeats a failed run.
type RetryPolicy struct {
	Attempts int           // the limit of runs in one period, or 0
	MinDelay time.Duration // the shortest backoff, or 0
}

// Backoff returns the time between the end of a failed attempt and the start of the next.
func (p RetryPolicy) Backoff(s Schedule, attempt int) time.Duration {
	return max(p.MinDelay, min(minRetryBackoff<<min(max(attempt-1, 0), 10), maxRetryBackoff, s.Every/10))
}

// isShared reports whether the backoff applies to all callers. Callers without a limit have no attempts to save.
func (p RetryPolicy) isShared() bool { return p.Attempts > 0 || p.MinDelay > 0 }

// OwnBackoff returns how long the caller of a failed attempt waits before it tries the next.
func (p RetryPolicy) OwnBackoff(s Schedule, attempt int) time.Duration {
	backoff := p.Backoff(s, attempt)
	if !p.isShared() {
		return backoff
	}
	return backoff + min(backoff/2, maxRetryPenalty)
}

// Remaining returns how long any caller must still wait before it repeats the last run. now is on the cluster's clock. The backoff
// counts from the end of that run, or from its start if the end is unknown.
func (p RetryPolicy) Remaining(r *Record, s Schedule, now time.Time) time.Duration {
	last := r.Last()
	if last == nil || !p.isShared() {
		return 0
	}
	backoff := p.Backoff(s, last.Attempt)
	return min(max(last.endOrStart().Add(backoff).Sub(now), 0), backoff)
}

// RunOfPeriod returns the recorded run of a period, or nil. If a caller with another schedule has run the job in that period's place,
// it returns that run.
func RunOfPeriod(r *Record, p Period) *Run {
	var overlapping *Run
	for i := range r.Runs {
		run := &r.Runs[i]
		if run.Begin.Equal(p.Begin) {
			return run
		}
		if run.Begin.Before(p.End) && run.End.After(p.Begin) {
			overlapping = run
		}
	}
	return overlapping
}

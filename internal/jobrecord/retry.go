package jobrecord

import "time"

// The backoff after a failed run doubles with each attempt, within these limits.
const (
	minRetryBackoff = time.Second
	maxRetryBackoff = 5 * time.Minute
)

// maxRetryHandicap limits how much longer than the others the caller of a failed run waits. The handicap lets another machine take
// the next attempt, because the cause of a failure is often local.
const maxRetryHandicap = 2 * time.Second

// HasAttemptsLeft reports whether another attempt may follow a run. maxAttempts limits the runs of all callers in one period, and
// is 0 for no limit.
func HasAttemptsLeft(run Run, maxAttempts int) bool {
	return maxAttempts <= 0 || run.Attempt < maxAttempts
}

// retryBackoff returns the time between the end of a failed attempt and the start of the next.
func retryBackoff(s Schedule, attempt int) time.Duration {
	return min(minRetryBackoff<<min(max(attempt-1, 0), 10), maxRetryBackoff, s.Every/10)
}

// OwnRetryBackoff returns how long the caller of a failed attempt waits before it tries the next.
func OwnRetryBackoff(s Schedule, attempt, maxAttempts int) time.Duration {
	backoff := retryBackoff(s, attempt)
	if maxAttempts <= 0 {
		return backoff
	}
	return backoff + min(backoff/2, maxRetryHandicap)
}

// RetryDelay returns how long any caller must still wait before it repeats the last run. now is on the cluster's clock. The backoff
// counts from the recorded end of that run, or from its start if the run was lost. The job must have a run.
//
// Only callers with a limit share the backoff. Callers without a limit have no attempts to save, and released versions run at once.
func RetryDelay(r *Record, s Schedule, maxAttempts int, now time.Time) time.Duration {
	if maxAttempts <= 0 {
		return 0
	}
	last := r.Last()
	backoff, since := retryBackoff(s, last.Attempt), last.Started
	if last.Ended != nil {
		since = *last.Ended
	}
	return min(max(since.Add(backoff).Sub(now), 0), backoff)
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

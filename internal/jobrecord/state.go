package jobrecord

import (
	"fmt"
	"strings"
	"time"
)

// State is the one word for how a job is doing. [Summary.State] decides it, and every reader only formats it.
type State uint8

// The states. A job has the first state that applies, and the states up to StateWarning alert.
const (
	StateInvalid  State = iota // the job's key holds no valid record
	StateFailed                // the last finished run failed or was lost, and the job is neither paused nor retrying
	StateOverrun               // the job is late or has missed a period, and its last run still holds the lock
	StateLate                  // no run has started within the grace time
	StateMissed                // a period has ended without a run
	StateWarning               // a due time was skipped, a crontab is rejected, replicas are gone or disagree, or a pause is too long
	StatePaused                // also after a failure, which alerts again when the pause ends
	StateRetrying              // see Summary.IsRetrying
	StateRunning
	StateNew // the job is declared, and has never run
	StateOK
)

var stateNames = [...]string{"invalid", "failed", "overrun", "late", "missed", "warning", "paused", "retrying", "running", "new", "ok"}

// String returns the name that JSON, the metrics and the web UI use.
func (s State) String() string { return stateNames[s] }

// Alerts reports whether the job's team should be told about a job in this state.
func (s State) Alerts() bool { return s <= StateWarning }

// A pause and a retry hold an alert back for a limited time, so that no job stays silent.
const (
	maxQuietPause = 7 * 24 * time.Hour
	// maxRetryLateness is how long after its backoff an attempt is still expected.
	maxRetryLateness = time.Minute
)

// State returns the job's state. running says that the last run still holds its lock. A nil Summary stands for an invalid record.
func (s *Summary) State(now time.Time, running bool) State {
	if s == nil {
		return StateInvalid
	}
	isFailing, isPaused, isOverdue := s.IsFailing(running), s.Paused(now), s.IsOverdue(now)
	switch {
	case isFailing && !isPaused && !s.IsRetrying(now, running):
		return StateFailed
	case isOverdue && running:
		return StateOverrun
	case s.IsLate(now):
		return StateLate
	case isOverdue:
		return StateMissed
	case !s.SkippedDue(now).IsZero(), s.HasRejectedCrontab(now), s.DescribeCoverage(now) != "", s.IsPausedTooLong(now):
		return StateWarning
	case isPaused:
		return StatePaused
	case isFailing:
		return StateRetrying
	case running:
		return StateRunning
	case s.Last() == nil:
		return StateNew
	}
	return StateOK
}

// IsRetrying reports whether the job is failing, and its next attempt is running or still expected. A job whose previous period failed
// too gets no such time, and neither does a job without a limit on its attempts.
func (s *Summary) IsRetrying(now time.Time, running bool) bool {
	last := s.Last()
	if !s.IsFailing(running) || s.hasPreviousPeriodFailed || last.Done {
		return false
	}
	if !last.failed(running) {
		return last.Attempt > 1 && last.Attempt <= last.MaxAttempts
	}
	return last.isRetryExpected(s.Pause, s.Every, now)
}

// isRetryExpected reports whether another attempt should still follow a failed run. every is the job's shortest period.
func (r *Run) isRetryExpected(pause *Pause, every time.Duration, now time.Time) bool {
	return r.hasRetries(pause, now) && now.Before(r.backoffEnd(every).Add(maxRetryLateness))
}

// hasRetries reports whether a failed run has a limit on its attempts, and a caller could still start the next attempt.
func (r *Run) hasRetries(pause *Pause, now time.Time) bool {
	return !r.isFinal(pause) && r.Attempt < r.MaxAttempts && now.Before(r.End)
}

// MayRetry reports whether the last run has failed, and has attempts left. A pause drops those attempts.
func (s *Summary) MayRetry(now time.Time, running bool) bool {
	last := s.Last()
	return last != nil && last.failed(running) && last.hasRetries(s.Pause, now)
}

// backoffEnd returns from when another attempt may follow a failed run.
func (r *Run) backoffEnd(every time.Duration) time.Time {
	return r.endOrStart().Add(RetryPolicy{MinDelay: r.retryDelay()}.Backoff(Schedule{Every: every}, r.Attempt))
}

// NextAttempt returns from when the last run is expected to be repeated. ok is false if no further attempt is expected.
func (s *Summary) NextAttempt(now time.Time, running bool) (at time.Time, ok bool) {
	last := s.Last()
	if last == nil || !last.failed(running) || !last.isRetryExpected(s.Pause, s.Every, now) {
		return time.Time{}, false
	}
	at = last.backoffEnd(s.Every)
	return at, at.Before(last.End)
}

// retryDelay returns the recorded shortest time between two attempts, or 0 if there is no valid one.
func (r *Run) retryDelay() time.Duration {
	if r.RetryDelayMillis < 0 || r.RetryDelayMillis > MaxEvery.Milliseconds() {
		return 0
	}
	return time.Duration(r.RetryDelayMillis) * time.Millisecond
}

// IsPausedTooLong reports whether a pause has lasted so long that it may have been forgotten.
func (s *Summary) IsPausedTooLong(now time.Time) bool {
	return s.Paused(now) && now.Sub(s.Pause.From) >= maxQuietPause
}

// Alert says why the job's state alerts and names the host, as in "failed with exit code 3 (host db-1)". It returns "" for any other
// state.
func (s *Summary) Alert(now time.Time, running bool) string {
	state := s.State(now, running)
	if !state.Alerts() {
		return ""
	}
	var reasons []string
	if problem := s.Problem(now, running); problem != "" {
		reasons = append(reasons, problem)
	}
	if state == StateOverrun {
		reasons = append(reasons, "its last run has not ended")
	}
	if s.IsPausedTooLong(now) {
		reasons = append(reasons, "has been paused since "+formatDue(s.Pause.From))
	}
	text := strings.Join(reasons, ", and ")
	if f := s.currentFailure(running); f != nil && f.Host != "" {
		return fmt.Sprintf("%s (host %s)", text, f.Host)
	}
	if last := s.Last(); last != nil && last.Host != "" {
		return fmt.Sprintf("%s (last run on %s)", text, last.Host)
	}
	return text
}

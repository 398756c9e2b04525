package once

import (
	"errors"
	"fmt"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
)

// ErrLost means that the lock was lost before the run was recorded.
var ErrLost = errors.New("the lock was lost")

// ErrChanged means that the record was not written, because an operator has paused, resumed or removed the job since the record
// was read.
var ErrChanged = errors.New("the job's record was changed concurrently: an operator paused, resumed or removed the job")

// ErrNone means that an extra run was requested for a job whose periods are unknown: it has never run, conch cron has not declared it,
// and the caller has no cron schedule.
var ErrNone = errors.New("the job has not run yet")

// ErrPeriodEnded means that the period of a call with Join has ended without a run, because the lock was held all the time.
var ErrPeriodEnded = errors.New("the period ended without a run, because an earlier run or another client held the job's lock")

// Skipped is the error of a call that did not run the job, because the job already ran in this period or is paused.
type Skipped struct {
	Run   Run    // the period's run, unless the job is paused
	Pause *Pause // nil unless the job is paused
	// Due is zero unless the call's due time gets no run at all, because Run belongs to another schedule and was too recent.
	Due time.Time
}

// Error describes the period's run.
func (s *Skipped) Error() string {
	switch result := s.Run.Result(false); {
	case s.Pause != nil:
		return "the job is paused"
	case !s.Due.IsZero():
		return "the run of " + s.Due.Format(time.RFC3339) + " was skipped, because the job had already run under another schedule"
	case result == jobrecord.ResultSucceeded:
		return "the job already ran in this period"
	case result == jobrecord.ResultFailed:
		return fmt.Sprintf("the job already ran in this period, with exit code %d", *s.Run.Exit)
	}
	return "the job has already started in this period"
}

// ClockSkewError is the error of a call that counted for another period than the caller's clock shows, because the caller's
// clock and the cluster's clock differ by more than 2 minutes. The period that the caller meant may get no run.
type ClockSkewError struct {
	Skew    time.Duration // how far the caller's clock is ahead of the cluster's clock; negative if it is behind
	Skipped bool          // the job did not run, because the other period already had its run
	Err     error         // the error of the run, if the job ran and failed
}

// Error states the skew, and whether the job ran.
func (e *ClockSkewError) Error() string {
	direction, outcome := "ahead of", "ran"
	if e.Skew < 0 {
		direction = "behind"
	}
	if e.Skipped {
		outcome = "was skipped"
	}
	return fmt.Sprintf("this machine's clock is %v %s the cluster's clock, so the call counted for another period, and the job %s: correct the clock that is wrong",
		e.Skew.Abs().Round(time.Second), direction, outcome)
}

// Unwrap returns Err.
func (e *ClockSkewError) Unwrap() error { return e.Err }

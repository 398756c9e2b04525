package once

import (
	"errors"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
)

// errNoRetry means that the caller's failed run cannot be retried, because the job was removed.
var errNoRetry = errors.New("the job's failed run cannot be retried: the job was removed")

// backoffError means that the next attempt is due after the given time.
type backoffError time.Duration

func (e backoffError) Error() string {
	return "the next attempt is due in " + time.Duration(e).String()
}

// callState is what one Call remembers while it releases and acquires the lock.
type callState struct {
	// period is the only period for which the call may still run the command, or nil if the call is not bound to a period yet.
	period *Period
	// hasFailed is set once a run of this call has failed. failedToken and failure then describe the latest such run.
	hasFailed   bool
	failedToken uint64
	failure     error
	// backedOffToken is the token of the last run whose backoff the call has waited for. A call waits only once for each run, so
	// that it advances even if the cluster's clock does not.
	backedOffToken uint64
}

// retries reports whether the caller repeats failed runs.
func (c *Caller) retries() bool { return c.Retry || c.Attempts > 0 }

func (c *Caller) retryPolicy() jobrecord.RetryPolicy {
	return jobrecord.RetryPolicy{Attempts: c.Attempts, MinDelay: c.RetryDelay}
}

// mayRepeat reports whether the caller would repeat a run if that run failed.
func (c *Caller) mayRepeat(run Run) bool {
	return c.retries() && jobrecord.HasAttemptsLeft(run, c.Attempts)
}

// runUntilDone runs the command if it is due and, with retries, repeats it until it succeeds.
func (c *Caller) runUntilDone() error {
	lock, err := c.acquireLock()
	for err == nil {
		run, e := c.runAndUnlock(lock)
		var delay backoffError
		switch {
		case errors.As(e.Err, &delay):
		case e.Final || (e.Exit == 0 && !e.Lost) || !c.mayRepeat(run):
			return c.result(e.Err)
		default:
			delay = backoffError(c.retryPolicy().OwnBackoff(c.Schedule, run.Attempt))
			c.noteFailure(run, e.Err)
		}
		err = c.Cell.Pause(time.Duration(delay))
		if err == nil {
			lock, err = c.waitForLock()
		}
	}
	return err
}

// noteFailure binds the call to the period of its failed run. It ignores a run that lost the lock before it was recorded.
func (c *Caller) noteFailure(run Run, err error) {
	if run.Attempt > 0 {
		c.state = callState{period: &run.Period, hasFailed: true, failedToken: run.Token, failure: err, backedOffToken: run.Token}
	}
}

// result returns the result of a call whose last step ended with err. A call whose own run has failed returns that failure, unless
// it knows a later run that has succeeded, or that it has joined.
func (c *Caller) result(err error) error {
	var skipped *Skipped
	switch isSkipped := errors.As(err, &skipped); {
	case !c.state.hasFailed:
		return err
	case isSkipped && skipped.Pause == nil && skipped.Run.Token != c.state.failedToken && (c.Join || skipped.Run.Succeeded()):
		return err
	case isSkipped, errors.Is(err, errNoRetry), errors.Is(err, ErrPeriodEnded):
		return c.state.failure
	}
	return err
}

// joinPeriod binds the call to the period that contains t, before the call waits for the lock. Otherwise a call that has waited for
// a long run would start the next period's run.
func (c *Caller) joinPeriod(r *Record, t time.Time) {
	run, due := r.Next(c.Schedule, t, false)
	switch {
	case !due:
		c.state.period = &r.Last().Period
	case !c.Schedule.Floating: // A floating period begins only with its run.
		c.state.period = &run.Period
	}
}

// boundResult returns the result of a call that cannot run the command for the period to which it is bound.
func (c *Caller) boundResult(r *Record, paused bool) error {
	if run := jobrecord.RunOfPeriod(r, *c.state.period); run != nil {
		return &Skipped{Run: *run}
	}
	if paused {
		return &Skipped{Pause: r.Pause}
	}
	return ErrPeriodEnded
}

// checkBackoff returns a backoffError if the call must wait before it repeats the record's last run. now is the cluster's time.
func (c *Caller) checkBackoff(r *Record, now time.Time) error {
	last := r.Last()
	delay := c.retryPolicy().Remaining(r, c.Schedule, now)
	if delay == 0 || last.Token == c.state.backedOffToken {
		return nil
	}
	c.state.period, c.state.backedOffToken = &last.Period, last.Token
	return backoffError(delay)
}

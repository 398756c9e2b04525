package once

import (
	"errors"
	"time"
)

// backoffError means that the next attempt is due after the given time.
type backoffError time.Duration

func (e backoffError) Error() string {
	return "the next attempt is due in " + time.Duration(e).String()
}

// runUntilDone runs the command if it is due and, with retries, repeats it until it succeeds.
func (c *Caller) runUntilDone() error {
	lock, err := c.acquireLock()
	for err == nil {
		run, e := c.runAndUnlock(lock)
		var delay backoffError
		switch {
		case errors.As(e.Err, &delay):
		case e.Final || (e.Exit == 0 && !e.Lost) || !c.settings().MayRepeat(run):
			return c.result(e.Err)
		default:
			delay = c.noteFailure(run, e)
		}
		err = c.Cell.Pause(time.Duration(delay))
		if err == nil {
			lock, err = c.waitForLock()
		}
	}
	return err
}

// noteFailure returns the backoff after a failed run. A run that lost the lock before it was recorded does not count as the call's own.
func (c *Caller) noteFailure(run Run, e Ending) backoffError {
	delay, state := c.settings().AfterFailure(run)
	if run.Attempt > 0 {
		c.state, c.failure = state, &e
	}
	return backoffError(delay)
}

// result returns the result of a call whose last step ended with err. A call whose own run has failed returns that failure, unless
// it knows a later run that has succeeded, or that it has joined.
func (c *Caller) result(err error) error {
	var skipped *Skipped
	switch isSkipped := errors.As(err, &skipped); {
	case c.failure == nil:
		return err
	case isSkipped && skipped.Pause == nil && skipped.Run.Token != c.state.OwnToken && (c.Join || skipped.Run.Succeeded()):
		return err
	case isSkipped, errors.Is(err, ErrPeriodEnded):
		return c.failure.Err
	}
	return err
}

// joinPeriod binds the call to the period that contains t, before the call waits for the lock. Otherwise a call that has waited for
// a long run would start the next period's run.
func (c *Caller) joinPeriod(r *Record, t time.Time) {
	run, due := r.Next(c.Schedule, t, false)
	switch {
	case !due:
		c.state.Period = r.Last().Period
	case !c.Schedule.Floating: // A floating period begins only with its run.
		c.state.Period = run.Period
	}
}

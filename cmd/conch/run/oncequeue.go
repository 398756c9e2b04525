package run

import (
	"context"

	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
)

// acquireUnlessRunElsewhere waits for the job's lock, and leaves the queue as soon as the record shows that another call has the period's
// run. Otherwise the calls that queued before the winner recorded its run would wait for the whole run.
func (j *onceRun) acquireUnlessRunElsewhere() (once.Lock, error) {
	ctx, cancel := context.WithCancel(j.ctx)
	verdict := make(chan error, 1)
	go func() {
		err := j.awaitRunElsewhere(ctx)
		verdict <- err
		if err != nil {
			cancel()
		}
	}()
	lock, err := j.acquireJob(ctx)
	cancel()
	if result := <-verdict; result != nil && err != nil && !isInterrupt(err) {
		return nil, result
	}
	return lock, err
}

// awaitRunElsewhere returns the call's result once another call has made this call unnecessary. It returns nil if ctx ends or the record
// cannot be followed, and the call then learns its result under the lock.
func (j *onceRun) awaitRunElsewhere(ctx context.Context) error {
	c, _ := j.clientAndSession()
	key := sdk.One(once.Key(j.job.Name))
	for {
		found, err := c.Range(ctx, key, sdk.WithClock())
		if err != nil {
			return nil
		}
		if result := j.resultWithoutLock(ctx, found); result != nil {
			return result
		}
		for _, err := range c.Watch(ctx, key, sdk.FromRevision(found.Revision+1)) {
			if err != nil {
				return nil
			}
			break
		}
	}
}

// resultWithoutLock returns the result of a queued call, given the job's record, or nil if the call still needs the lock.
func (j *onceRun) resultWithoutLock(ctx context.Context, found sdk.RangeResult) error {
	if len(found.KVs) == 0 {
		return nil
	}
	r, err := once.Parse(found.KVs[0].Value)
	if err != nil {
		return nil
	}
	s, now, clock := j.job.Schedule, j.program.Results.Now(), ClockOf(found)
	r.Correct(s.Zone, clock)
	next, isDue := r.Next(s, s.Called(now, clock.Now), j.job.retries())
	last := r.Last()
	switch {
	case isDue && next.Attempt == 1:
		return nil
	case j.job.link.TakesReports() && last.Ended == nil:
		c, _ := j.clientAndSession()
		if check, err := c.CheckToken(ctx, j.job.Name, sdk.Token(last.Token)); err == nil && check.Current {
			return busyError{last.Token}
		}
	}
	switch {
	case isDue && jobrecord.HasAttemptsLeft(*last, j.job.Attempts):
		return nil
	case jobrecord.IsMovedBySkew(s, now, clock.Now):
		return &once.ClockSkewError{Skew: now.Sub(clock.Now), Skipped: true}
	}
	return &once.Skipped{Run: *last}
}

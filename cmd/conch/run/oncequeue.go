package run

import (
	"context"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
)

// queueCheckInterval is how often a queued call reads the job's record.
const queueCheckInterval = time.Second

// LockUnless implements once.Abortable.
func (j *onceRun) LockUnless(check func() error) (once.Lock, error) {
	outer := j.ctx
	ctx, cancel := context.WithCancel(outer)
	j.ctx = ctx // The end of the wait also ends a Read of check.
	verdict := make(chan error, 1)
	go func() {
		verdict <- j.checkWhileQueued(ctx, check)
		cancel()
	}()
	h, err := j.queue()
	cancel()
	result := <-verdict
	j.ctx = outer
	if result == nil || isInterrupt(err) {
		return j.jobLockOf(h, err)
	}
	if err == nil {
		j.unlock(h)
	}
	return nil, result
}

// checkWhileQueued returns the first error of check, or nil when ctx ends. A call of conch cron also leaves the queue for a run that it
// might have to repeat, because the scheduler stands by without a process.
func (j *onceRun) checkWhileQueued(ctx context.Context, check func() error) error {
	ticker := time.NewTicker(queueCheckInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		if err := check(); err != nil {
			return err
		}
		if j.job.isCronCall() && j.isLastRunRunning(ctx) {
			return busyError{j.lastRun.Token}
		}
	}
}

// isLastRunRunning reports whether the latest run, as of the last Read, is known to hold the job's lock.
func (j *onceRun) isLastRunRunning(ctx context.Context) bool {
	if j.lastRun == nil || j.lastRun.Ended != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, j.program.Timeout)
	defer cancel()
	c, _ := j.clientAndSession()
	check, err := c.CheckToken(ctx, j.job.Name, sdk.Token(j.lastRun.Token))
	return err == nil && check.Current
}

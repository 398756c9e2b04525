package run

import (
	"context"
	"errors"
	"time"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
)

// This file changes a job's record by compare-and-swap, which needs no lock.

// Amend implements once.Amendable.
func (l *jobLock) Amend(change func(*once.Record) bool) {
	err := l.whileSessionStaysOpen(func() error {
		ctx, done := l.cleanupContext(l.resultTimeout)
		defer done()
		return l.writeResult(ctx, change)
	})
	if err != nil { // The exit code is the command's, and does not show that the run now counts as lost.
		l.program.PrintAlways("%s finished, but its result could not be recorded: %s",
			l.request.Cmd[0], l.program.Messages.DescribeError(err))
	}
}

// whileSessionStaysOpen calls f, and keeps the client from closing the lock's session meanwhile, even after a loss. The cluster's clock
// stands still in an outage, so that session keeps other callers from repeating the run before its result is written.
func (l *jobLock) whileSessionStaysOpen(f func() error) (err error) {
	c, _ := l.clientAndSession()
	wasCalled := false
	_ = c.Do(l.held.Context(), l.job.Name, func(context.Context, sdk.Token) error { // A loss does not change the run's result.
		wasCalled, err = true, f()
		return nil
	}, sdk.Reentrant())
	if !wasCalled { // The lock was lost just now.
		return f()
	}
	return err
}

// writeResult writes the result of the run, and retries in an outage until ctx ends.
func (l *jobLock) writeResult(ctx context.Context, change func(*once.Record) bool) error {
	for isFirst := true; ; isFirst = false {
		attempt, cancel := context.WithTimeout(ctx, l.program.Timeout)
		_, err := l.swapRecord(attempt, change)
		if errors.Is(err, sdk.ErrNoSpace) || errors.Is(err, sdk.ErrLimitReached) { // The output must not cost the run its result.
			_, err = l.swapRecord(attempt, func(r *once.Record) bool {
				isChanged := change(r)
				omitOutput(r)
				return isChanged
			})
		}
		if !isTransientOutage(err) || ctx.Err() != nil {
			cancel()
			return err
		}
		if isFirst {
			l.program.warnf("%s: finished; waiting for the cluster to record the result: %s",
				report.Escape(l.job.Name), describeTimeout(err))
		}
		select { // An attempt that has used up its time needs no pause.
		case <-time.After(outageRetryDelay):
		case <-attempt.Done():
		}
		cancel()
	}
}

// amendRecord changes the job's record, and reports whether it has. A failure is not logged, because the cluster is often unreachable
// after a loss.
func (j *onceRun) amendRecord(change func(*once.Record) bool) bool {
	ctx, done := j.cleanupContext(min(j.program.Timeout, closeTimeout))
	defer done()
	isWritten, _ := j.swapRecord(ctx, change)
	return isWritten
}

// swapRecord reads, changes and writes the job's record until no other writer comes first. change returns false if there is nothing to
// write.
func (j *onceRun) swapRecord(ctx context.Context, change func(*once.Record) bool) (isWritten bool, err error) {
	c, _ := j.clientAndSession()
	key := once.Key(j.job.Name)
	for {
		found, err := c.Range(ctx, sdk.One(key))
		if err != nil || len(found.KVs) == 0 {
			return false, err
		}
		r, err := ParseRecord(found.KVs[0])
		if err != nil || !change(&r) {
			return false, err
		}
		value, err := r.Encode()
		if err != nil {
			return false, err
		}
		result, err := c.Txn(ctx, PutIfUnchanged(key, value, found.KVs[0].ModRevision))
		if err != nil || result.Succeeded {
			return result.Succeeded, err
		}
	}
}

// PutIfUnchanged returns a transaction that writes a key if it still has the given mod revision.
func PutIfUnchanged(key string, value []byte, modRevision uint64) sdk.Txn {
	return sdk.Txn{If: []sdk.Compare{sdk.ModRevisionIs(key, sdk.Equal, modRevision)}, Then: []sdk.Op{sdk.PutOp(key, value)}}
}

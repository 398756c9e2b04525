package crontab

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk/once"
)

// maxAmendAttempts limits how often amend starts again because another writer came first.
const maxAmendAttempts = 5

// order is the scheduler's message about a job. It gives the job's worker and the reconciler access to the job's record.
type order struct {
	loadedJob
	group *group
	term  *term // nil unless the replica is the holder of a named crontab
	// lineCtx ends when the job's line is changed or removed, or the scheduler stops.
	lineCtx context.Context
	// isNewDue reports that no earlier order has brought the due time to the worker.
	isNewDue bool
	// isContested is set once the record has shown another schedule. All orders of a worker share it.
	isContested *atomic.Bool
}

// recordChange changes a record, or returns false if there is nothing to write. cluster is the time on the cluster's clock.
type recordChange func(r *once.Record, cluster time.Time) bool

// amend changes the job's record by compare-and-swap. It leaves a job alone that an operator has removed.
func (o *order) amend(ctx context.Context, change recordChange) error {
	for range maxAmendAttempts {
		found, err := o.group.store.Read(ctx, o.job.Name)
		if err != nil || !jobrecord.IsJob(&found.Record) {
			return err
		}
		found.Record.Correct(o.job.Schedule.Zone, found.Clock)
		if !change(&found.Record, cmp.Or(found.Clock.Now, time.Now())) {
			return nil
		}
		if isWritten, err := o.write(ctx, found); isWritten || err != nil {
			return err
		}
	}
	return once.ErrChanged
}

// write stores a changed record, unless another writer came first.
func (o *order) write(ctx context.Context, changed Snapshot) (isWritten bool, err error) {
	value, err := changed.Record.Encode()
	if err != nil {
		return false, err
	}
	return o.group.store.Write(ctx, o.job.Name, value, changed.ModRevision)
}

// explainLoss adds what the lock's history knows to a last run that was lost, and reports whether the record has changed.
func (o *order) explainLoss(r *once.Record) bool {
	if !jobrecord.IsUnexplained(r.Last()) {
		return false
	}
	tenures, err := o.group.store.Tenures(o.lineCtx, o.job.Name)
	return err == nil && run.ExplainLosses(r, tenures)
}

// noteContest remembers if a record shows that other replicas may have another schedule.
func (o *order) noteContest(r *once.Record) {
	if jobrecord.IsContested(r, o.job.Schedule) {
		o.isContested.Store(true)
	}
}

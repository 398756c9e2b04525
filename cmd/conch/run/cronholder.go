package run

import (
	"errors"

	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
)

// This file ties the call of a job to the job's named crontab.

var errNotHolder = errors.New("not started, because this replica no longer holds the crontab's lock")

// conditions returns what must hold for the write that starts a run. A run of a named crontab starts only while its replica is the holder.
func (l *jobLock) conditions() []sdk.Compare {
	conditions := []sdk.Compare{sdk.LockHeld(l.job.Name, l.held.Token())}
	if l.needsHolder() {
		conditions = append(conditions, sdk.LockHeld(l.job.Crontab, sdk.Token(l.job.HolderToken)))
	}
	return conditions
}

func (l *jobLock) needsHolder() bool { return l.job.HolderToken != 0 }

// withCrontabMark returns a record that says whether it belongs to a named crontab. conch cron --run can create a record that no holder
// has declared, and that would otherwise be late for ever.
func (l *jobLock) withCrontabMark(record []byte) []byte {
	if l.job.Crontab == "" || !l.job.Manual {
		return record
	}
	r, err := once.Parse(record)
	if err != nil || !jobrecord.MarkUndeclared(&r) {
		return record
	}
	if marked, err := r.Encode(); err == nil {
		return marked
	}
	return record
}

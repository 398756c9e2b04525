package backup

import (
	"strings"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/jobrecord"
)

// dueJobs returns the sorted names of the jobs that the old cluster may have completed after the backup, and that would run again.
func dueJobs(m *machine.Machine, now time.Time) (names []string) {
	query := store.Query{Space: store.Keys, Key: jobrecord.KeyPrefix, End: store.PrefixEnd(jobrecord.KeyPrefix)}
	m.Store().Visit(query, func(key store.Record) bool {
		if r, err := jobrecord.Parse([]byte(key.Value)); err == nil && isJobDue(r, now) {
			names = append(names, strings.TrimPrefix(key.Key, jobrecord.KeyPrefix))
		}
		return true
	})
	return names
}

// isJobDue reports whether the record has no successful run for the job's current period. A record does not say whether its callers
// retry, or how late they call, so neither the attempts nor the grace time count.
func isJobDue(r jobrecord.Record, now time.Time) bool {
	r.Pause = nil // The job may have been resumed after the backup.
	summary, ok := jobrecord.Summarize(r)
	if !ok {
		return false
	}
	last := r.Last()
	return !summary.NextPeriod.After(now) || (last != nil && !last.Succeeded() && !last.Done)
}

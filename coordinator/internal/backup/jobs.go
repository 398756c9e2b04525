package backup

import (
	"strings"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/jobrecord"
)

// recordUnknownRuns applies [jobrecord.RecordRestore] to the jobs of a backup. It returns the sorted names of the jobs that the old
// cluster may have run after the backup.
func recordUnknownRuns(m *machine.Machine, now time.Time) (names []string, err error) {
	var amended []store.Record
	query := store.Query{Space: store.Keys, Key: jobrecord.KeyPrefix, End: store.PrefixEnd(jobrecord.KeyPrefix)}
	m.Store().Visit(query, func(key store.Record) bool {
		r, err := jobrecord.Parse([]byte(key.Value))
		if err != nil || !jobrecord.RecordRestore(&r, now) {
			return true
		}
		key.Key = strings.Clone(key.Key)
		names = append(names, strings.TrimPrefix(key.Key, jobrecord.KeyPrefix))
		if value, err := r.Encode(); err == nil { // A job whose record has no room for a run cannot run either.
			key.Value = string(value)
			amended = append(amended, key)
		}
		return true
	})
	return names, m.AmendKeys(amended)
}

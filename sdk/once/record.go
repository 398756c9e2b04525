package once

import (
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
)

// The minimum and maximum period lengths.
const (
	MinEvery = jobrecord.MinEvery
	MaxEvery = jobrecord.MaxEvery
)

// MaxRuns is the number of periods that a Record retains.
const MaxRuns = jobrecord.MaxRuns

type (
	// Schedule defines when periods start: every Every, aligned to the time of day At in the time zone Zone, or at the due times
	// of a cron expression (see [ParseCron]).
	Schedule = jobrecord.Schedule
	// Period is the time range [Begin, End).
	Period = jobrecord.Period
	// Record is a job's run history and its pause, which are stored in one key.
	Record = jobrecord.Record
	// Run is a run of the command.
	Run = jobrecord.Run
	// Pause is a time during which scheduled calls skip the job.
	Pause = jobrecord.Pause
	// Clock is the cluster's wall clock. The nodes agree on it, and correct it if most of their clocks were wrong.
	Clock = jobrecord.Clock
)

// ParseCron returns the schedule of a cron expression, such as "30 2 * * 1-5" or "@daily". Its due times are those of Debian's cron,
// also when daylight saving time starts or ends. ParseCron rejects an expression that cron would never run or would misread.
//
// A nil zone means UTC. The zone must have a name that other machines can load, so time.Local is rejected. The schedule's Grace is
// half of its shortest period, and at most 10 minutes.
func ParseCron(expression string, zone *time.Location) (Schedule, error) {
	return jobrecord.ParseCron(expression, zone)
}

// Key returns the key of a job's record.
func Key(job string) string { return jobrecord.KeyPrefix + job }

// Parse decodes a record. Empty input is an empty record. Parse rejects a value that another program wrote, so that
// a run never overwrites it.
func Parse(value []byte) (Record, error) { return jobrecord.Parse(value) }

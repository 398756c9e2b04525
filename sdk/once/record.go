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

// Schedule defines when periods start: at a fixed interval, or at the due times of a cron expression. In a schedule from
// [ParseCron], Every is the shortest period, and only Grace may be changed.
//
// Fields:
//
//	Every    time.Duration  // the length of a period
//	At       time.Duration  // the start of a period, as an offset from midnight
//	Zone     *time.Location // the time zone of At; UTC if nil, and for periods of up to an hour
//	Floating bool           // each period starts with its run; Every may then be below MinEvery
//	Grace    time.Duration  // how long after the start of a period a job without a run counts as late
//
// If Grace is 0, only a job with a period between an hour and a week whose last run was punctual has a grace time, of one hour.
//
// Methods:
//
//	Between(from, to time.Time) int          // counts the whole periods between two times; with cron, up to 1,000 or 200 years
//	Called(caller, cell time.Time) time.Time // returns the effective time of a call, with the caller's clock skew capped
//	Check() error                            // returns an error if the schedule is invalid
//	Cron() string                            // returns the cron expression, or ""
//	Period(t time.Time) Period               // returns the period that contains t
type Schedule = jobrecord.Schedule

// Period is the time range [Begin, End).
//
// Fields:
//
//	Begin time.Time
//	End   time.Time
type Period = jobrecord.Period

// Record is a job's run history and its pause, which are stored in one key. A job that conch cron has loaded has a record before its
// first run, so check the result of Last for nil, or use LastRun.
//
// Fields:
//
//	EveryMillis int64  // the Every of the latest run's schedule
//	AtMillis    *int64 // the At of that schedule; nil if the schedule is a cron expression, floating or unknown
//	Runs        []Run  // the latest run of each period, oldest first
//	Pause       *Pause // the active pause, or an ended pause that no run has followed yet; otherwise nil
//
// Methods:
//
//	Correct(zone *time.Location, now Clock)               // adjusts the runs after the cluster's clock was corrected
//	Encode() ([]byte, error)                              // returns the format that Parse reads
//	Last() *Run                                           // returns the latest run, or nil
//	LastRun() (Run, bool)                                 // returns a copy of the latest run, or a zero Run and false
//	Missed(now time.Time) (Period, int)                   // returns the span and number of periods missed since the last run
//	Next(s Schedule, t time.Time, retry bool) (Run, bool) // returns the run that a call at t may start; check Paused first
//	Paused(now time.Time) bool                            // reports whether the job is paused, on the cluster's clock
//	Put(s Schedule, run Run)                              // records a run, and replaces earlier attempts in its period
type Record = jobrecord.Record

// Run is a run of the command.
//
// Fields:
//
//	Period      Period     // embedded: the period of the run
//	Missed      int        // the number of periods without a run between the previous run and this one
//	Paused      int        // the number of further periods without a run, which overlapped a pause
//	Attempt     int        // the number of the run within its period, starting at 1
//	Token       uint64     // the run's fencing token
//	Under       string     // the lock or election that issued the token; empty for the lock with the job's name
//	Host        string     // the caller's machine
//	User        string     // the caller's user
//	Started     time.Time  // the start on the cluster's clock
//	Ended       *time.Time // nil while running, or if the machine or lock was lost
//	Exit        *int       // the exit code; nil if unknown
//	Called      time.Time  // the start on the caller's clock
//	MovedMillis int64      // the total correction of the cluster's clock at the start
//	Done        bool       // no retry follows: the period already had a success, the job was paused, or the cluster was restored
//	Cron        string     // the cron expression of the run's schedule
//	Zone        string     // the name of that schedule's time zone
//	GraceMillis int64      // that schedule's Grace
//	MaxAttempts int        // the caller's limit for Attempt, or 0; only for monitoring
//	Stderr      string     // up to 8 KiB of output, if the caller kept it; only in the newest failed run
//
//	Cause          string // why the run failed or was lost, or ""
//	DurationMillis int64  // how long a lost run lasted, or 0 if that is unknown
//
//	RetryDelayMillis int64  // the caller's shortest time between two attempts; only for monitoring
//	Keeps            string // what the caller stores in Stderr: "stderr", "output" for both streams, or "" if that is unknown
//	Trigger          string // "manual" for an extra run, "request" for an extra run that User has requested, or "" for a scheduled run
//
//	StoppedBy  string // the operator who has stopped the run, or ""
//	StopReason string // that operator's reason, or ""
//
// The causes are "signal", "time_limit", "stalled", "broken", "expired", "not_started" and "restored". Later versions may add others.
//
// Methods:
//
//	At(called time.Time, cell Clock) // records the start on the caller's clock and on the cluster's clock
//	Result(holdsLock bool) string    // returns "running", "succeeded", "failed", "lost", or "ended" if the exit code is unknown
//	Succeeded() bool                 // reports whether the run ended with exit code 0
type Run = jobrecord.Run

// Pause is a time during which scheduled calls skip the job. A period that overlaps a pause does not count as missed.
//
// Fields:
//
//	From   time.Time // the start on the cluster's clock
//	Until  time.Time // the end on the cluster's clock, unless the pause is indefinite
//	User   string    // the operator who paused the job
//	Reason string    // the operator's reason
//	Missed int       // the number of periods without a run between the last run and From
//
// Methods:
//
//	Indefinite() bool // reports whether the pause lasts until an operator resumes the job
type Pause = jobrecord.Pause

// Clock is the cluster's wall clock. The nodes agree on it, and correct it if most of their clocks were wrong.
//
// Fields:
//
//	Now   time.Time     // the current time
//	Moved time.Duration // the sum of all corrections
type Clock = jobrecord.Clock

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
// a run never overwrites it. It also rejects a value of more than 512 KiB or 100 runs.
func Parse(value []byte) (Record, error) { return jobrecord.Parse(value) }

package jobrecord

import (
	"fmt"
	"time"

	"github.com/conch-lock/conch/internal/cron"
)

// The minimum and maximum period lengths.
const (
	MinEvery = time.Second
	MaxEvery = 366 * 24 * time.Hour
)

const (
	// maxFixedLengthPeriod is the longest period that ignores the time zone, and so always has the same length. Daylight saving
	// time moves the clock by an hour, which would skip or repeat such a period.
	maxFixedLengthPeriod = time.Hour
	// minSkew and maxSkew limit the result of Schedule.allowedSkew.
	minSkew = 100 * time.Millisecond
	maxSkew = 2 * time.Minute
	// maxLockTimeout is the longest wait that a cluster accepts in a lock request.
	maxLockTimeout = 365 * 24 * time.Hour
)

// periodEpoch is the origin from which periods are counted. It is a Monday, so that weekly periods start on Mondays.
var periodEpoch = time.Date(1970, time.January, 5, 0, 0, 0, 0, time.UTC)

// Periods are counted only between earliestTime and latestTime, so that the distance from periodEpoch plus one period fits into
// a time.Duration.
var earliestTime, latestTime = periodEpoch.AddDate(-180, 0, 0), periodEpoch.AddDate(180, 0, 0)

// Schedule defines when periods start. In a schedule from ParseCron, a period lasts from one due time to the next, Every is the
// shortest period, and only Grace may be changed.
type Schedule struct {
	Every time.Duration  // length of a period
	At    time.Duration  // start of a period, as an offset from midnight
	Zone  *time.Location // time zone of At; UTC if nil, and for periods of up to an hour

	// Floating starts each period with its run, for callers that do not know when their schedule is due. Every may
	// then be shorter than MinEvery.
	Floating bool

	// Grace is how long after the start of a period its run may start before the job is reported as late. If it is 0, only a job
	// with a period between an hour and a week whose last run was punctual has a grace time, of one hour.
	Grace time.Duration

	cron *cron.Schedule // if set, it replaces At
}

// Check returns an error if the schedule is invalid.
func (s Schedule) Check() error {
	switch {
	case s.Every < MinEvery || s.Every > MaxEvery:
		return fmt.Errorf("invalid period %v: must be between 1s and 366d", s.Every)
	case s.Every%time.Millisecond != 0:
		return fmt.Errorf("invalid period %v: must be a whole number of milliseconds", s.Every)
	case s.At < 0 || s.At >= 24*time.Hour:
		return fmt.Errorf("invalid start %v after midnight: must be between 0 and 24h", s.At)
	case s.Grace < 0 || s.Grace > MaxEvery:
		return fmt.Errorf("invalid grace time %v: must be between 0 and 366d", s.Grace)
	}
	return nil
}

// Period is the time range [Begin, End).
type Period struct {
	Begin time.Time `json:"begin"`
	End   time.Time `json:"end"`
}

// Period returns the period that contains t.
func (s Schedule) Period(t time.Time) Period {
	if s.cron != nil {
		return Period{s.cron.Latest(t), s.cron.Next(t)}
	}
	n := s.periodIndex(t)
	return Period{s.periodBegin(n), s.periodBegin(n + 1)}
}

// Between counts the whole periods between two times. With a cron expression, it stops counting at 1,000 periods or 200 years.
func (s Schedule) Between(from, to time.Time) int {
	if s.cron != nil {
		return s.countCronPeriods(from, to)
	}
	n := s.periodIndex(from)
	if s.periodBegin(n).Before(from) {
		n++
	}
	return int(max(0, s.periodIndex(to)-n))
}

// periodIndex returns the index of the period that contains t, counted from periodEpoch.
func (s Schedule) periodIndex(t time.Time) int64 {
	if t.Before(earliestTime) {
		t = earliestTime
	} else if t.After(latestTime) {
		t = latestTime
	}
	wall := t.Sub(periodEpoch) + cron.Offset(t, s.zone()) - s.At
	n := int64(wall / s.Every)
	if wall%s.Every < 0 {
		n--
	}
	for !s.periodBegin(n + 1).After(t) { // Daylight saving time has turned the clock back past the start of the next period.
		n++
	}
	return n
}

// periodBegin returns when the wall clock first shows the start time of period n. If daylight saving time skips that time, it
// returns the end of the gap.
func (s Schedule) periodBegin(n int64) time.Time {
	return cron.FirstShown(periodEpoch.Add(time.Duration(n)*s.Every+s.At), s.zone())
}

func (s Schedule) zone() *time.Location {
	if s.Zone == nil || (s.cron == nil && s.Every <= maxFixedLengthPeriod) {
		return time.UTC
	}
	return s.Zone
}

// allowedSkew returns the maximum difference between a caller's clock and the cluster's clock.
func (s Schedule) allowedSkew() time.Duration { return min(maxSkew, max(s.Every/10, minSkew)) }

// Called returns the effective time of a call: the caller's time, with its skew against the cluster's time capped. A call up to 2 s
// before a due time of a cron expression counts as made at that due time.
func (s Schedule) Called(caller, cell time.Time) time.Time {
	return s.roundUpToDue(s.capSkew(caller, cell))
}

// capSkew returns the time closest to the caller's time that is within the allowed skew of the cluster's time.
func (s Schedule) capSkew(caller, cell time.Time) time.Time {
	if cell.IsZero() { // The caller does not know the cluster's clock.
		return caller
	}
	skew := s.allowedSkew()
	if earliest := cell.Add(-skew); caller.Before(earliest) {
		return earliest
	}
	if latest := cell.Add(skew); caller.After(latest) {
		return latest
	}
	return caller
}

// IsMovedBySkew reports whether the clocks of a caller and the cluster differ by more than 2 minutes, and so much that the call
// counts for another period than the caller's clock shows.
func IsMovedBySkew(s Schedule, caller, cluster time.Time) bool {
	if s.Floating || cluster.IsZero() || caller.Sub(cluster).Abs() <= maxSkew {
		return false
	}
	return !s.Period(s.roundUpToDue(caller)).Begin.Equal(s.Period(s.Called(caller, cluster)).Begin)
}

// LockTimeout returns how long a call at t waits for the job's lock. That is at most one period, because the next period's call then
// joins the queue.
func LockTimeout(s Schedule, t time.Time) time.Duration {
	if s.cron == nil {
		return min(s.Every, maxLockTimeout)
	}
	return min(s.cron.Next(s.roundUpToDue(t)).Sub(t), maxLockTimeout)
}

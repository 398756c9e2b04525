package jobrecord

import (
	"cmp"
	"fmt"
	"time"

	"github.com/conch-lock/conch/internal/cron"
)

const (
	// cronLead is how early a call may come for a due time. A timer that fires a few milliseconds early would otherwise call for the
	// previous period, and the job would be skipped.
	cronLead = 2 * time.Second
	// maxDefaultGrace limits the default grace time of a cron schedule.
	maxDefaultGrace = 10 * time.Minute
	// maxCountedPeriods limits a count of periods that has to visit each due time.
	maxCountedPeriods = 1000
	// maxCountedSpan limits the time that such a count covers, because the search for a rare due time visits each month.
	maxCountedSpan = 200 * MaxEvery
	// maxZoneBytes limits the name of a time zone.
	maxZoneBytes = 64
)

// ParseCron returns the schedule of a cron expression, with the default grace time. A nil zone means UTC.
func ParseCron(expression string, zone *time.Location) (Schedule, error) {
	zone = cmp.Or(zone, time.UTC)
	if _, err := LoadZone(zone.String()); err != nil { // Other machines must be able to load the zone by its recorded name.
		return Schedule{}, err
	}
	dueTimes, err := cron.Parse(expression, zone)
	if err != nil {
		return Schedule{}, err
	}
	every := min(dueTimes.ShortestGap(), MaxEvery)
	return Schedule{Every: every, Zone: zone, Grace: min(every/2, maxDefaultGrace), cron: dueTimes}, nil
}

// LoadZone returns the time zone with the given name. It rejects the names whose meaning differs between machines.
func LoadZone(name string) (*time.Location, error) {
	if name == "Local" || name == "localtime" {
		return nil, fmt.Errorf("the time zone %q differs between machines: use a name such as Europe/Rome", name)
	}
	if name != "" && len(name) <= maxZoneBytes {
		if zone, err := time.LoadLocation(name); err == nil {
			return zone, nil
		}
	}
	return nil, fmt.Errorf("unknown time zone %.*q: use a name such as Europe/Rome", maxZoneBytes, name)
}

// Cron returns the schedule's cron expression, or "" if it has none.
func (s Schedule) Cron() string {
	if s.cron == nil {
		return ""
	}
	return s.cron.String()
}

// recordedCron returns the cron schedule of a run. ok is false if the run has none, or none that this machine can evaluate.
func (r *Record) recordedCron(run *Run) (s Schedule, ok bool) {
	if run == nil || run.Cron == "" {
		return s, false
	}
	zone, err := LoadZone(run.Zone)
	if err != nil {
		return s, false
	}
	dueTimes, err := cron.Parse(run.Cron, zone)
	return Schedule{Every: r.every(), Zone: zone, Grace: run.grace(), cron: dueTimes}, err == nil
}

// roundUpToDue returns the next due time of a cron schedule if that is at most cronLead after t. Otherwise it returns t.
func (s Schedule) roundUpToDue(t time.Time) time.Time {
	if s.cron == nil {
		return t
	}
	if due := s.cron.Next(t); due.Sub(t) <= cronLead {
		return due
	}
	return t
}

// firstDue returns the first due time of a cron schedule at or after t.
func (s Schedule) firstDue(t time.Time) time.Time { return s.cron.Next(t.Add(-time.Nanosecond)) }

// countCronPeriods implements Between for a cron schedule.
func (s Schedule) countCronPeriods(from, to time.Time) int {
	n := 0
	to = limitCountedSpan(from, to)
	for end := s.cron.Next(s.firstDue(from)); !end.After(to) && n < maxCountedPeriods; end = s.cron.Next(end) {
		n++
	}
	return n
}

// limitCountedSpan returns the end of a count of periods that should reach from one time to another.
func limitCountedSpan(from, to time.Time) time.Time {
	if to.Sub(from) > maxCountedSpan {
		return from.Add(maxCountedSpan)
	}
	return to
}

// isCronPeriodDue reports whether the period p of a cron schedule needs a run. The job must have a run.
//
// The decision must be safe without the last run's Cron, because a stored run may lack that field.
func (r *Record) isCronPeriodDue(s Schedule, p Period) bool {
	last := r.Last()
	if !p.Begin.Before(last.End) {
		return true
	}
	// The period starts inside or before the last period, so it is either the same period or belongs to a changed schedule.
	called := last.Started
	if !last.Called.IsZero() {
		called = Schedule{Every: max(s.Every, r.every())}.capSkew(last.Called, last.Started)
	}
	if !p.Begin.After(last.Begin) || !p.Begin.After(called.Add(cronLead)) {
		return false
	}
	if last.Cause == CauseNotStarted && last.Attempt == 1 { // The last period had no run that this period could double.
		return true
	}
	if IsFloating(r) { // The start of a floating period is no due time, so the distance from it means nothing.
		return true
	}
	return p.Begin.Sub(last.Begin) > min(s.Every, r.every())/2 // Machines with the old and the new schedule must not both run the job.
}

package jobrecord

import "time"

// Clock is the cluster's wall clock. The nodes agree on it, and correct it if most of their clocks were wrong.
type Clock struct {
	Now   time.Time
	Moved time.Duration // the sum of all corrections
}

// Correct adjusts the recorded runs after the cluster's clock was corrected. Without this, a run under a wrong
// clock would count for the wrong period. The job would then run again, or be skipped for as long as the clock had
// been ahead.
//
// Corrections include time during which no node was running, so they give only the latest possible time of a run.
// The caller's recorded clock gives the actual time. Correct does nothing if the cluster's clock is unknown.
func (r *Record) Correct(zone *time.Location, now Clock) {
	if now.Now.IsZero() {
		return
	}
	skewLimit := Schedule{Every: r.every()}
	var moved map[int]bool // by index in Runs
	crons := cronCache{}
	// Only a foreign writer stores more than MaxRuns runs, and moving each of them would evaluate a cron expression.
	for i := max(0, len(r.Runs)-MaxRuns); i < len(r.Runs); i++ {
		run := &r.Runs[i]
		by := now.Moved - time.Duration(run.MovedMillis)*time.Millisecond
		if counted, ran := run.correctedStart(skewLimit, by, now.Now); !ran.IsZero() {
			if run.Called.IsZero() { // This correction may itself be wrong. Called lets a later correction move the run back.
				run.Called = run.Started
			}
			// The rest of the correction may be a wrong clock setting that is undone later.
			run.MovedMillis += ran.Sub(counted).Milliseconds()
			run.shiftTimes(r.scheduleOf(run, zone, crons), ran.Sub(counted), ran)
			if moved == nil {
				moved = map[int]bool{}
			}
			moved[i] = true
		}
	}
	if moved != nil && !IsFloating(r) {
		r.recountPeriods(zone, moved, crons)
	}
	r.correctDeclaration(now.Now)
}

// cronCache holds the schedules that one correction has parsed, by expression and time zone. An invalid schedule has no due times.
type cronCache map[[2]string]Schedule

// scheduleOf reconstructs the schedule of one of the record's runs. The record has Every and At only for the last run, so an
// earlier run whose period has another length counts as floating.
func (r *Record) scheduleOf(run *Run, zone *time.Location, crons cronCache) Schedule {
	key := [2]string{run.Cron, run.Zone}
	if _, ok := crons[key]; !ok {
		crons[key], _ = r.recordedCron(run)
	}
	if s := crons[key]; s.cron != nil {
		return s
	}
	length, daylightSaving := run.End.Sub(run.Begin), time.Duration(0)
	if r.every() > maxFixedLengthPeriod {
		daylightSaving = time.Hour
	}
	if run != r.Last() && length > 0 && (r.Last().Cron != "" || (length-r.every()).Abs() > daylightSaving) {
		return Schedule{Every: length, Floating: true}
	}
	return LastSchedule(r, zone)
}

// maxNodeClockSpread exceeds the difference between the cluster's clock as read on any two nodes.
const maxNodeClockSpread = 10 * time.Second

// correctedStart returns the time for which a run was counted, and the time at which it really started. ran is zero if the run
// needs no correction. by is the correction of the cluster's clock since the run, and now is the current time on that clock.
func (r *Run) correctedStart(s Schedule, by time.Duration, now time.Time) (counted, ran time.Time) {
	future := func(t time.Time) bool { return t.Sub(now) > max(maxNodeClockSpread, s.allowedSkew()) }
	latest := r.Started.Add(by)
	if r.Called.IsZero() { // An older version wrote this run, and did not record the clock correction at that time.
		if future(r.Started) && !future(latest) {
			return r.Started, latest
		}
		return counted, ran
	}
	counted = s.capSkew(r.Called, r.Started)
	switch off := r.Called.Sub(latest); {
	case future(r.Started) && future(latest) && !future(r.Called):
		return counted, r.Called // No correction explains the start time, but a run cannot be in the future.
	case by == 0:
	case by > 0 && (off > s.allowedSkew() || off.Abs() >= r.Called.Sub(r.Started).Abs()):
		// The cluster's clock was right, and the correction only covers time during which no node was running.
	case off > s.allowedSkew(): // The caller's clock was wrong too.
		ran = counted.Add(by)
	default:
		ran = r.Called
	}
	return counted, ran
}

// maxRecountedCronGaps limits how many gaps of a cron schedule one correction counts again, because each count visits up to 2,000 due
// times. It applies separately to the gaps between moved runs, which hardly change, and to the gaps next to the other runs.
const maxRecountedCronGaps = 4

// recountPeriods recomputes the missed periods before and after each moved run, and keeps only the last run of each period.
func (r *Record) recountPeriods(zone *time.Location, moved map[int]bool, crons cronCache) {
	var runs []Run
	innerGaps, outerGaps := 0, 0 // the gaps so far between two moved runs, and next to a run that has not moved
	for i, run := range r.Runs {
		n := len(runs)
		switch {
		case n == 0:
		case runs[n-1].Begin.Equal(run.Begin):
			run.Missed, run.Paused, run.Attempt = runs[n-1].Missed, runs[n-1].Paused, runs[n-1].Attempt+1
			runs = runs[:n-1]
		case moved[i-1] || moved[i]:
			old, current := r.scheduleOf(&r.Runs[i-1], zone, crons), r.scheduleOf(&r.Runs[i], zone, crons)
			if (old.cron != nil || current.cron != nil) && run.Begin.After(runs[n-1].End) {
				gaps := &outerGaps
				if moved[i-1] && moved[i] {
					gaps = &innerGaps
				}
				*gaps++
				if *gaps > maxRecountedCronGaps {
					break
				}
			}
			run.Missed = max(0, countMissed(old, current, runs[n-1].End, run.Begin)-run.Paused)
		}
		runs = append(runs, run)
	}
	r.Runs = runs
}

// shiftTimes adds by to the times of a run, and updates its period. ran is the run's real start time.
func (r *Run) shiftTimes(s Schedule, by time.Duration, ran time.Time) {
	r.Started = r.Started.Add(by)
	if r.Ended != nil {
		ended := r.Ended.Add(by)
		r.Ended = &ended
	}
	if s.Floating {
		r.Period = Period{r.Begin.Add(by), r.End.Add(by)}
		return
	}
	r.Period = s.Period(s.roundUpToDue(ran))
}

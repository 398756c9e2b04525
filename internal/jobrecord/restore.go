package jobrecord

import "time"

// unknownHost is the Host of a run of which nothing is known.
const unknownHost = "unknown"

// RecordRestore amends a record from a backup that is restored at the given time. The old cluster may have run the job after the backup,
// so a current period without a recorded success gets a lost run, which alerts and is not retried. A recorded failure keeps its result.
// RecordRestore reports whether the period's outcome is unknown.
//
// A pause does not count, because the job may have been resumed after the backup. Neither do the grace time and the attempts, because
// a record does not say how late its callers call, or whether they retry.
func RecordRestore(r *Record, now time.Time) bool {
	unpaused := *r
	unpaused.Pause = nil
	summary, ok := Summarize(unpaused)
	if !ok {
		return false
	}
	last := r.Last()
	if !summary.NextPeriod.After(now) {
		s, run := r.currentRun(now)
		if last == nil || run.Begin.After(last.Begin) {
			run.Host, run.Started, run.Cause, run.Done = unknownHost, now.UTC().Truncate(time.Millisecond), CauseRestored, true
			r.Put(s, run)
			return true
		}
	}
	if last == nil || last.Succeeded() || last.Done {
		return false
	}
	if IsUnexplained(last) || last.Cause == CauseNotStarted {
		last.Ended, last.Exit, last.Cause = nil, nil, CauseRestored
	}
	last.Done = true
	return true
}

// currentRun returns a job's schedule, and the first run of the period that contains now. Only a cron schedule records its time zone,
// so other periods are counted from the end of the last run's period.
func (r *Record) currentRun(now time.Time) (Schedule, Run) {
	s, _ := ExtraSchedule(r, Schedule{})
	if s.cron != nil {
		p := s.Period(now)
		return s, r.newRun(s, p, r.periodsWithoutRun(s, p.Begin))
	}
	end := r.Last().End
	withoutRun := max(0, now.Sub(end)/s.Every)
	begin := end.Add(withoutRun * s.Every)
	return s, r.newRun(s, Period{begin, begin.Add(s.Every)}, int(withoutRun))
}

package jobrecord

import "time"

// The values of [Run.Trigger]. Readers treat other values like TriggerManual.
const (
	TriggerManual  = "manual"  // conch once run, conch cron --run, or a library's extra run
	TriggerRequest = "request" // conch jobs run or the web UI; the run's User is the requester
)

// ExtraRun returns a manually requested run for the period that contains t. It does not prevent the next period's run. It counts as an
// attempt, but neither starts nor ends the retries of the period's scheduled run.
func ExtraRun(r *Record, s Schedule, t time.Time) Run {
	last := r.Last()
	if last == nil || !t.Before(last.End) {
		run, due := r.Next(s, t, false)
		if !due {
			run = Run{Period: s.Period(t), Attempt: 1}
		}
		run.Trigger = TriggerManual
		return run
	}
	run := Run{
		Period:       last.Period,
		Attempt:      last.Attempt + 1,
		Missed:       last.Missed,
		Paused:       last.Paused,
		Done:         last.Done || last.Succeeded(),
		Trigger:      TriggerManual,
		scheduledEnd: ScheduledEnd(last),
	}
	if !run.Done && last.isRetryExpected(r.Pause, s.Every, t) { // Otherwise the mere start of this run would raise an alert.
		run.MaxAttempts, run.RetryDelayMillis = last.MaxAttempts, last.RetryDelayMillis
	}
	return run
}

// ScheduledEnd returns when the latest scheduled attempt of a run's period ended or, if that is unknown, started. It returns zero if the
// period has had only manual runs.
func ScheduledEnd(run *Run) time.Time {
	if run.Trigger != "" {
		return run.scheduledEnd
	}
	return run.endOrStart()
}

package crontab

import (
	"cmp"
	"slices"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk/once"
)

// This file decides when a replica calls a job. It has no I/O and no clock.

const (
	// tickInterval is how often the scheduler reads the file and looks for due times. All due times are multiples of it.
	tickInterval = time.Minute
	// maxLeadWait is how long after a due time a replica waits for the cluster's clock to reach that time.
	maxLeadWait = 5 * time.Second
	// retryJoinSlack is added to the grace time within which a new replica repeats a failed run. It is the longest backoff.
	retryJoinSlack = 5 * time.Minute
	// retryPenalty is how much longer than the backoff a replica waits if the job has failed on it in this period. It exceeds maxSpread,
	// so that a replica without a failure goes first. The replica of the latest failure waits twice as long.
	retryPenalty = 1500 * time.Millisecond
	// standbyPollInterval is the time between two reads while a replica leaves the last attempt to another replica.
	standbyPollInterval = 15 * time.Second
)

// loadedJob is what the scheduler's ticks have found out about a job.
type loadedJob struct {
	job    *Job
	loaded time.Time // when this version of the job's line was loaded
	due    time.Time // the latest due time that this replica saw pass, or zero
}

// advance applies a tick, at which the file has the given job. lastTick is zero at the first tick. isOverdue reports a due time since
// lastTick that is left out because its grace time has passed, as after a suspension of the machine.
func (a *loadedJob) advance(job *Job, lastTick, now time.Time) (isOverdue bool) {
	if a.job == nil || !a.job.hasSameLine(job) {
		a.job, a.loaded = job, now
	}
	due := job.Schedule.Period(now).Begin
	if lastTick.IsZero() || !due.After(lastTick) {
		return false
	}
	if now.Sub(due) >= max(job.Schedule.Grace, tickInterval) { // A busy machine must not drop a job with a short grace time.
		return true
	}
	a.due = due
	return false
}

// hasSameLine reports whether two versions of a job lead to the same call.
func (j *Job) hasSameLine(other *Job) bool {
	return j.Expression == other.Expression && j.Command == other.Command && j.Input == other.Input && j.User == other.User &&
		slices.Equal(j.Flags, other.Flags) && slices.Equal(j.Variables, other.Variables)
}

// jobState is what a replica remembers about a job. Everything that must survive a restart is in the job's record.
type jobState struct {
	loadedJob
	replica string // see Scheduler.id

	owed       time.Time // the due time for which this replica must still try to run the job, or zero
	superseded time.Time // a due time that was still owed at the next due time, until the record shows whether it had a run; or zero
	giveUpAt   time.Time // the time from which an outage drops owed; zero if the cluster has responded since the last failure
	isNewLine  bool      // the record has not been examined since the line was loaded
	mayDeclare bool      // a load or a due time is being handled, which are the only occasions to declare
	standBy    time.Time // the start of the period whose failed runs this replica repeats, or zero
	lastCallBy time.Time // until when calls for owed that do not start the command are repeated; zero before the first such call
	ownRun     once.Run  // the period and the number of the latest attempt that this replica has made with the current line
}

// assign applies what a tick has found. It returns a superseded due time for which the record could not be read in time, or zero.
func (s *jobState) assign(a loadedJob) (missed time.Time) {
	if a.job != s.job {
		s.isNewLine, s.ownRun = true, once.Run{}
	}
	if !a.due.Equal(s.due) {
		missed, s.superseded = s.superseded, s.owed
		s.owed, s.giveUpAt = a.due, a.due.Add(a.job.Schedule.Grace)
	}
	s.loadedJob, s.mayDeclare, s.lastCallBy = a, true, time.Time{}
	return missed
}

// settleSuperseded forgets the superseded due time, and returns it unless another replica has run the job for it.
func (s *jobState) settleSuperseded(r *once.Record) (missed time.Time) {
	missed, s.superseded = s.superseded, time.Time{}
	if jobrecord.RunOfPeriod(r, once.Period{Begin: missed, End: s.due}) != nil {
		return time.Time{}
	}
	return missed
}

// noteFailure applies a failure to read the record at the given time. It returns the due time that is given up, or zero.
func (s *jobState) noteFailure(at time.Time) (dropped time.Time) {
	if s.giveUpAt.IsZero() { // The job has been waiting for something else, and the outage gets a grace time of its own.
		s.giveUpAt = at.Add(s.job.Schedule.Grace)
	}
	if !at.Add(pollInterval).Before(s.giveUpAt) {
		dropped, s.owed = s.owed, time.Time{}
	}
	return dropped
}

// noteNotStarted applies a call that has ended without starting the command.
func (s *jobState) noteNotStarted(at time.Time) {
	switch grace := s.job.Schedule.Grace; {
	case !s.lastCallBy.IsZero():
	case at.Sub(s.owed) < grace:
		s.lastCallBy = s.owed.Add(grace)
	default: // The job has been waiting for something else, and the failure gets a grace time of its own.
		s.lastCallBy = at.Add(grace)
	}
}

// hasTried reports whether this replica has made an attempt in the period of a run.
func (s *jobState) hasTried(run once.Run) bool {
	return s.ownRun.Attempt > 0 && s.ownRun.Begin.Equal(run.Begin)
}

// noteContact applies a response of the cluster.
func (s *jobState) noteContact() { s.giveUpAt = time.Time{} }

// examine applies a successful read of the record. It reports whether it has changed the record, which must then be written.
func (s *jobState) examine(r *once.Record, now time.Time, clock once.Clock) (isChanged bool) {
	schedule := s.job.Schedule
	r.Correct(schedule.Zone, clock)
	due := schedule.Period(now).Begin
	if !s.owed.Equal(due) { // The schedule or this machine's clock has changed.
		s.owed = time.Time{}
	}
	if s.isNewLine && now.Sub(due) < schedule.Grace && jobrecord.WasScheduled(r, due) && !wasPausedAt(r, due) {
		s.owed = due
	}
	isDeclared := s.mayDeclare && jobrecord.Declare(r, schedule, s.installedSince(now, clock))
	isSkipped := !s.owed.IsZero() && jobrecord.NoteSkip(r, schedule, s.owed)
	hasLeftStandby := s.ownRun.Begin.Equal(due) && jobrecord.SetStandby(r, s.replica, cmp.Or(clock.Now, now), time.Time{})
	return isDeclared || isSkipped || hasLeftStandby
}

// wasPausedAt reports whether the record's pause, which may have ended since, covers a time.
func wasPausedAt(r *once.Record, t time.Time) bool { return r.Paused(t) && !t.Before(r.Pause.From) }

// installedSince returns the time from which this replica is responsible for the job's due times. Clock skew is capped as it is
// for a call.
func (s *jobState) installedSince(now time.Time, clock once.Clock) time.Time {
	since := now
	if s.isNewLine {
		since = s.loaded
	}
	if !s.owed.IsZero() && s.owed.Before(since) {
		since = s.owed
	}
	if clock.Now.IsZero() {
		return since
	}
	return s.job.Schedule.Called(since, clock.Now.Add(since.Sub(now)))
}

// decision is what a replica does about a job. The zero value means nothing until the next due time or edit.
type decision struct {
	isCall bool
	run    once.Run // with isCall: the period and the number of the attempt
	// holder is the token of a run without a recorded end, or 0. While that run holds the lock, isCall and delay do not apply.
	holder uint64
	// delay is the time after which to decide again, or 0.
	delay time.Duration
	// skipped is why a due time needs no call: a *once.Skipped or a *once.ClockSkewError. It is nil if no due time was settled.
	skipped error
	// dropped is a due time whose calls have failed to start the command for its whole grace time, or zero.
	dropped time.Time
}

// decide returns what to do, given the record that examine has seen.
func (s *jobState) decide(r *once.Record, now time.Time, clock once.Clock) decision {
	s.isNewLine = false
	schedule, cluster, isOwed := s.job.Schedule, cmp.Or(clock.Now, now), !s.owed.IsZero()
	if isOwed && cluster.Before(s.owed) && now.Sub(s.owed) < maxLeadWait { // A replica whose clock leads must not win every job.
		return decision{delay: min(s.owed.Sub(cluster), maxLeadWait-now.Sub(s.owed))}
	}
	next, isDue := r.Next(schedule, schedule.Called(now, clock.Now), s.job.Retry)
	isPaused, last := r.Paused(cluster), r.Last()
	d := decision{run: next}
	switch {
	case isPaused || !isDue:
	case jobrecord.NeedsRestart(r, schedule, schedule.Called(now, clock.Now)):
		d.isCall = true
	case next.Attempt == 1 && isOwed && !s.lastCallBy.IsZero() && now.After(s.lastCallBy):
		d.dropped, s.owed = s.owed, time.Time{}
	case next.Attempt == 1:
		d.isCall = isOwed
	case s.joinsRetries(last, cluster):
		d.delay = s.retryDelay(r, cluster)
		d.isCall = d.delay == 0
	}
	if (d.isCall || d.delay > 0) && last != nil && last.Ended == nil {
		d.holder = last.Token
	}
	if isOwed && (isPaused || next.Attempt != 1) {
		d.skipped = s.explainSkip(r, now, cluster)
		s.owed = time.Time{}
	}
	return d
}

// joinsRetries reports whether this replica repeats a run that has not succeeded. It leaves an old failure alone, so that adding
// --attempts to a line does not repeat last week's run. A run that was lost with its machine is repeated at any age. Only scheduled
// attempts count, so a manual run causes no retry, and cancels none.
func (s *jobState) joinsRetries(last *once.Run, cluster time.Time) bool {
	isMachineLost := last.Trigger == "" && last.Ended == nil && (last.Cause == "" || last.Cause == jobrecord.CauseExpired)
	if isMachineLost || cluster.Sub(jobrecord.ScheduledEnd(last)) <= s.job.Schedule.Grace+max(retryJoinSlack, s.job.RetryDelay) {
		s.standBy = last.Begin
	}
	return s.standBy.Equal(last.Begin) && jobrecord.HasAttemptsLeft(*last, s.job.Attempts)
}

// penalty returns how long this replica lets the others go first after the given run has failed. The cause of a failure is often local.
func (s *jobState) penalty(failed *once.Run) time.Duration {
	switch {
	case !s.hasTried(*failed):
		return 0
	case s.ownRun.Attempt == failed.Attempt:
		return 2 * retryPenalty
	}
	return retryPenalty
}

// retryDelay returns how long this replica waits before it repeats the last run. A replica that has had an attempt leaves the last
// attempt to a busy replica for up to nine tenths of the period.
func (s *jobState) retryDelay(r *once.Record, cluster time.Time) time.Duration {
	last := r.Last()
	if s.hasTried(*last) {
		reservedFor := last.End.Sub(cluster) - last.End.Sub(last.Begin)/10
		if last.Attempt+1 == s.job.Attempts && reservedFor > 0 && jobrecord.HasOtherStandby(r, s.replica, cluster) {
			return min(reservedFor, standbyPollInterval)
		}
	}
	backoff := jobrecord.RetryPolicy{MinDelay: s.job.RetryDelay}.Backoff(s.job.Schedule, last.Attempt)
	return jobrecord.RetryPolicy{MinDelay: backoff + s.penalty(last)}.Remaining(r, s.job.Schedule, cluster)
}

// requestPenalty returns how long this replica leaves a request to the other replicas. The request has held the job's lock, so the last
// run is over.
func (s *jobState) requestPenalty(r *once.Record) time.Duration {
	if last := r.Last(); last != nil && jobrecord.IsFailure(last.Result(false)) {
		return s.penalty(last)
	}
	return 0
}

// requestedRun returns the period and the number of the run that a request would start now.
func (s *jobState) requestedRun(r *once.Record, now time.Time, clock once.Clock) once.Run {
	schedule, _ := jobrecord.ExtraSchedule(r, s.job.Schedule) // The line's own schedule serves if the record has none.
	return jobrecord.ExtraRun(r, schedule, schedule.Called(now, clock.Now))
}

// explainSkip returns why a due time needs no call.
func (s *jobState) explainSkip(r *once.Record, now, cluster time.Time) error {
	switch {
	case r.Paused(cluster):
		return &once.Skipped{Pause: r.Pause}
	case jobrecord.IsMovedBySkew(s.job.Schedule, now, cluster):
		return &once.ClockSkewError{Skew: now.Sub(cluster), Skipped: true}
	}
	return &once.Skipped{Run: *r.Last(), Due: jobrecord.SkippedDue(r, s.job.Schedule, s.owed)}
}

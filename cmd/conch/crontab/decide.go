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
	return j.Expression == other.Expression && j.Command == other.Command &&
		slices.Equal(j.Flags, other.Flags) && slices.Equal(j.Variables, other.Variables)
}

// jobState is what a replica remembers about a job. Everything that must survive a restart is in the job's record.
type jobState struct {
	loadedJob

	owed       time.Time // the due time for which this replica must still try to run the job, or zero
	superseded time.Time // a due time that was still owed at the next due time, until the record shows whether it had a run; or zero
	giveUpAt   time.Time // the time from which an outage drops owed; zero if the cluster has responded since the last failure
	isNewLine  bool      // the record has not been examined since the line was loaded
	mayDeclare bool      // a load or a due time is being handled, which are the only occasions to write
	standBy    time.Time // the start of the period whose failed runs this replica repeats, or zero
}

// assign applies what a tick has found. It returns a superseded due time for which the record could not be read in time, or zero.
func (s *jobState) assign(a loadedJob) (missed time.Time) {
	s.isNewLine = s.isNewLine || a.job != s.job
	if !a.due.Equal(s.due) {
		missed, s.superseded = s.superseded, s.owed
		s.owed, s.giveUpAt = a.due, a.due.Add(a.job.Schedule.Grace)
	}
	s.loadedJob, s.mayDeclare = a, true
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
	return s.mayDeclare && jobrecord.Declare(r, schedule, s.installedSince(now, clock))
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
	// holder is the token of a run without a recorded end, or 0. While that run holds the lock, isCall and delay do not apply.
	holder uint64
	// delay is the time after which to decide again, or 0.
	delay time.Duration
	// skipped is why a due time needs no call: a *once.Skipped or a *once.ClockSkewError. It is nil if no due time was settled.
	skipped error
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
	var d decision
	switch {
	case isPaused || !isDue:
	case next.Attempt == 1:
		d.isCall = isOwed
	case s.joinsRetries(last, cluster):
		d.delay = jobrecord.RetryDelay(r, schedule, max(s.job.Attempts, 1), cluster) // Replicas share the backoff also without a limit.
		d.isCall = d.delay == 0
	}
	if (d.isCall || d.delay > 0) && last != nil && last.Ended == nil {
		d.holder = last.Token
	}
	if isOwed && (isPaused || next.Attempt != 1) {
		s.owed = time.Time{}
		d.skipped = s.explainSkip(r, now, cluster)
	}
	return d
}

// joinsRetries reports whether this replica repeats a run that has not succeeded. It leaves an old failure alone, so that adding
// --attempts to a line does not repeat last week's run.
func (s *jobState) joinsRetries(last *once.Run, cluster time.Time) bool {
	if last.Ended == nil || cluster.Sub(*last.Ended) <= s.job.Schedule.Grace+retryJoinSlack {
		s.standBy = last.Begin
	}
	return s.standBy.Equal(last.Begin) && jobrecord.HasAttemptsLeft(*last, s.job.Attempts)
}

// explainSkip returns why a due time needs no call.
func (s *jobState) explainSkip(r *once.Record, now, cluster time.Time) error {
	switch {
	case r.Paused(cluster):
		return &once.Skipped{Pause: r.Pause}
	case jobrecord.IsMovedBySkew(s.job.Schedule, now, cluster):
		return &once.ClockSkewError{Skew: now.Sub(cluster), Skipped: true}
	}
	return &once.Skipped{Run: *r.Last()}
}

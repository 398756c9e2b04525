package jobrecord

import (
	"cmp"
	"time"
)

// Call describes a caller of a job at one moment. Package sdk/once and the response to PlanRun both ask [Plan] for its next step.
type Call struct {
	Schedule Schedule
	Retry    bool // repeat a failed run; Policy.Attempts implies it
	Policy   RetryPolicy
	// Trigger is empty for a scheduled call. Any other call runs the job even if it is paused or already ran.
	Trigger string
	// Replica says that a replica of conch cron makes the call; see PutFromReplica.
	Replica           bool
	Host, User, Keeps string

	Token  uint64    // the caller's token for the job's lock, or 0 if the caller does not hold the lock
	Called time.Time // the caller's clock
	Clock  Clock     // the cluster's clock, or zero if it is unknown
	Since  time.Time // when the lock was granted; it stands in for an unknown Clock
}

// CallState is what a call remembers while it releases and acquires the job's lock.
type CallState struct {
	// Period is the only period for which the call may still run the job, or zero if the call is not bound to a period yet.
	Period Period
	// OwnToken is the token of the call's latest run, or 0.
	OwnToken uint64
	// BackedOffToken is the token of the last run whose backoff the call has waited for. A call waits only once for each run, so that it
	// advances even if the cluster's clock does not.
	BackedOffToken uint64
}

// Action is the kind of a [Step].
type Action uint8

// The actions.
const (
	ActionRun    Action = iota // write the record, and start Step.Run
	ActionWait                 // release the lock, sleep for Step.Delay, and ask again with the lock
	ActionDone                 // the call has nothing to run
	ActionPaused               // the job is paused
)

// Step is a caller's next step.
type Step struct {
	Action Action
	// Run is the run to start or, with ActionDone, the run that the call's period has had. It is nil if that period has ended without
	// a run, or if the job was removed.
	Run   *Run
	Delay time.Duration
	// SkippedDue is the due time that the call loses to a run of another schedule, or zero.
	SkippedDue time.Time
	// Skew is how far the caller's clock is ahead, if that has moved the call into another period. Otherwise it is 0.
	Skew time.Duration
	// IsChanged says that Plan has changed the record, which the caller must write first.
	IsChanged bool
	// State applies once that write has succeeded.
	State CallState
}

// Plan returns the next step of a call, and adds to r what that step records. It changes r only if the caller holds the lock.
func Plan(r *Record, c Call, state CallState) Step {
	if c.Trigger != "" {
		return c.planExtraRun(r)
	}
	run, isDue := c.dueRun(r, state)
	if !isDue || r.Paused(c.now()) {
		return c.planSkip(r, state)
	}
	step := Step{Action: ActionWait, State: state}
	if c.Token == 0 {
		return step
	}
	if last := r.Last(); isRetryOf(run, last) && last.Token != state.BackedOffToken {
		step.Delay = c.Policy.Remaining(r, c.Schedule, c.now())
		if step.Delay > 0 {
			step.State.Period, step.State.BackedOffToken = last.Period, last.Token
			return step
		}
	}
	return c.planRun(r, run)
}

// MayRepeat reports whether the caller would repeat a run if that run failed.
func (c Call) MayRepeat(run Run) bool { return c.retries() && HasAttemptsLeft(run, c.Policy.Attempts) }

// AfterFailure returns how long the caller of a failed run waits before it asks for the next step, and the call's state.
func (c Call) AfterFailure(run Run) (time.Duration, CallState) {
	return c.Policy.OwnBackoff(c.Schedule, run.Attempt), CallState{Period: run.Period, OwnToken: run.Token, BackedOffToken: run.Token}
}

// Time returns the time that selects the call's period.
func (c Call) Time() time.Time { return c.Schedule.Called(c.Called, c.clusterTime()) }

func (c Call) retries() bool          { return c.Retry || c.Policy.Attempts > 0 }
func (c Call) clusterTime() time.Time { return cmp.Or(c.Clock.Now, c.Since) }
func (c Call) now() time.Time         { return cmp.Or(c.clusterTime(), c.Called) }

// skew returns the value of [Step.Skew].
func (c Call) skew() time.Duration {
	if !IsMovedBySkew(c.Schedule, c.Called, c.clusterTime()) {
		return 0
	}
	return c.Called.Sub(c.clusterTime())
}

// isRetryOf reports whether run uses up another attempt after last, which may be nil. A restart keeps its number.
func isRetryOf(run Run, last *Run) bool {
	return last != nil && run.Attempt > 1 && run.Attempt > last.Attempt
}

// dueRun returns the run that a scheduled call may start, unless the job is paused.
func (c Call) dueRun(r *Record, state CallState) (Run, bool) {
	run, isDue := r.Next(c.Schedule, c.Time(), c.retries())
	switch last := r.Last(); {
	case !isDue, !state.Period.Begin.IsZero() && !state.Period.Begin.Equal(run.Begin):
		return run, false
	case isRetryOf(run, last):
		return run, c.MayRepeat(*last)
	case state.OwnToken != 0 && state.OwnToken != c.Token: // Unless the record still has a run of this period, the job was removed.
		return run, last != nil && last.Begin.Equal(run.Begin)
	}
	return run, true
}

// planSkip ends a call. A call that is bound to a period gets that period's run, even if the job has been paused since.
func (c Call) planSkip(r *Record, state CallState) Step {
	step, isBound := Step{Action: ActionDone, State: state}, !state.Period.Begin.IsZero()
	if isBound {
		step.Run = RunOfPeriod(r, state.Period)
	}
	switch {
	case step.Run == nil && r.Paused(c.now()):
		step.Action = ActionPaused
	case !isBound:
		step.Run, step.SkippedDue, step.Skew = r.Last(), SkippedDue(r, c.Schedule, c.Time()), c.skew()
	}
	step.IsChanged = c.Token != 0 && NoteSkip(r, c.Schedule, c.Time())
	return step
}

// planExtraRun plans a manual run. A job whose periods are unknown gets none.
func (c Call) planExtraRun(r *Record) Step {
	schedule, isKnown := ExtraSchedule(r, c.Schedule)
	if !isKnown {
		return Step{Action: ActionDone}
	}
	c.Schedule = schedule
	ClearSkip(r)
	run := ExtraRun(r, c.Schedule, c.Time())
	run.Trigger = c.Trigger
	return c.planRun(r, run)
}

// planRun records the start of a run. An extra run may keep the limits of the retries that it interrupts.
func (c Call) planRun(r *Record, run Run) Step {
	run.Token, run.Host, run.User, run.Keeps = c.Token, TruncateText(c.Host), TruncateText(c.User), c.Keeps
	run.MaxAttempts = cmp.Or(max(c.Policy.Attempts, 0), run.MaxAttempts)
	run.RetryDelayMillis = cmp.Or(c.Policy.MinDelay.Milliseconds(), run.RetryDelayMillis)
	run.At(c.Called, c.Clock)
	if now := c.clusterTime(); !now.IsZero() {
		run.Started = now.UTC()
	}
	if c.Replica {
		PutFromReplica(r, c.Schedule, run)
	} else {
		r.Put(c.Schedule, run)
	}
	state := CallState{Period: run.Period, OwnToken: run.Token}
	return Step{Action: ActionRun, Run: r.Last(), Skew: c.skew(), IsChanged: true, State: state}
}

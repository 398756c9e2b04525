package jobrecord

import (
	"cmp"
	"fmt"
	"strings"
	"time"
)

// The values of [Run.Cause]. Readers ignore other values.
const (
	CauseSignal     = "signal"      // a signal killed the command; the exit code is 128 plus the signal's number
	CauseTimeLimit  = "time_limit"  // the run reached --at-most
	CauseStalled    = "stalled"     // the run did not modify its --watch-file in time
	CauseBroken     = "broken"      // an operator broke the lock, or ended the session
	CauseExpired    = "expired"     // the lock expired, usually because the machine died or was cut off
	CauseNotStarted = "not_started" // a transient error kept the command from starting
	CauseRestored   = "restored"    // the cluster was restored from a backup that lacks the run's outcome
)

// maxCauseBytes limits the cause in a summary.
const maxCauseBytes = 32

// signalExitBase is what shells add to the number of the signal that has killed a command.
const signalExitBase = 128

// describeCause returns a few words for a table, and a clause for a sentence. Both are empty if the cause is unknown.
func describeCause(exit *int, cause string) (label, clause string) {
	switch cause {
	case CauseSignal:
		if exit != nil {
			label = fmt.Sprint("signal ", *exit-signalExitBase)
			return label, label + " killed it"
		}
	case CauseTimeLimit:
		return "time limit", "it reached its time limit"
	case CauseStalled:
		return "stalled", "it made no progress"
	case CauseBroken:
		return "broken by an operator", "an operator broke the lock"
	case CauseExpired:
		return "lock expired", "the lock expired"
	case CauseNotStarted:
		return "not started", "its command could not start"
	case CauseRestored:
		return "cluster restored", "the cluster was restored"
	}
	return "", ""
}

// isOwnLimit reports whether one of the job's own limits has ended the run. The word "lost" would suggest a fault of the cluster.
func isOwnLimit(cause string) bool { return cause == CauseTimeLimit || cause == CauseStalled }

// FailureLabel returns the result of a failed or lost run for a table, such as "exit code 3" or "stopped (time limit)".
func FailureLabel(exit *int, cause string) string {
	text := "lost"
	switch {
	case exit != nil:
		text = fmt.Sprint("exit code ", *exit)
	case isOwnLimit(cause):
		text = "stopped"
	}
	if label, _ := describeCause(exit, cause); label != "" {
		text += " (" + label + ")"
	}
	return text
}

const (
	lostText    = "lost its lock before it finished"
	stoppedText = "was stopped"
)

// ProblemForJSON returns a [Summary.Problem] in the wording that programs know from the JSON field "problem", in which a stopped run
// has lost its lock.
func ProblemForJSON(problem string) string {
	if rest, ok := strings.CutPrefix(problem, stoppedText); ok {
		return lostText + rest
	}
	return problem
}

// describe returns the failure in the form of [Summary.Problem].
func (f *Failure) describe() string {
	text := lostText
	switch {
	case f.Exit != nil:
		text = fmt.Sprint("failed with exit code ", *f.Exit)
	case f.isImplied:
		return "failed in its previous attempt"
	case f.Cause == CauseRestored:
		text = "has a run with an unknown outcome"
	case isOwnLimit(f.Cause):
		text = stoppedText
	case f.Cause == CauseNotStarted:
		return "lost its lock before its command started"
	}
	if _, clause := describeCause(f.Exit, f.Cause); clause != "" {
		text += ", because " + clause
	}
	return text
}

// EndOf returns when a run ended or lost its lock. ok is false if the run is in progress, or if nobody has recorded its loss.
func EndOf(run *Run) (end time.Time, ok bool) {
	switch {
	case run.Ended != nil:
		return *run.Ended, true
	case run.DurationMillis <= 0 || run.DurationMillis > maxRecordedEvery.Milliseconds():
		return time.Time{}, false
	}
	return run.Started.Add(time.Duration(run.DurationMillis) * time.Millisecond), true
}

// endOrStart returns the [EndOf] a run, or its start if the end is unknown.
func (r *Run) endOrStart() time.Time {
	if end, ok := EndOf(r); ok {
		return end
	}
	return r.Started
}

// IsUnexplained reports whether the record says nothing about the end of a run, which is then in progress or lost. run may be nil.
func IsUnexplained(run *Run) bool {
	return run != nil && run.Ended == nil && run.Exit == nil && run.DurationMillis == 0 && run.Cause != CauseRestored
}

// RecordLoss adds the cause, which may be empty, and the duration to the lost run with the given token. It reports whether the record
// has that run. Ended and Exit stay nil, which is how readers recognize a lost run.
func RecordLoss(r *Record, token uint64, cause string, took time.Duration) bool {
	for i := range r.Runs {
		if run := &r.Runs[i]; run.Token == token && run.Ended == nil && run.Exit == nil {
			run.Cause, run.DurationMillis = cause, max(took.Milliseconds(), 1)
			return true
		}
	}
	return false
}

// IsStopUnexplained reports whether an operator has stopped a run, and the record says neither who nor why.
func IsStopUnexplained(run *Run) bool {
	return run.Cause == CauseBroken && run.StoppedBy == "" && run.StopReason == ""
}

// RecordStop adds the operator and the reason to the run with the given token, if that run needs them. It reports whether the record has
// changed.
func RecordStop(r *Record, token uint64, by, reason string) bool {
	for i := range r.Runs {
		if run := &r.Runs[i]; run.Token == token && IsStopUnexplained(run) {
			run.StoppedBy, run.StopReason = TruncateText(by), TruncateText(reason)
			return !IsStopUnexplained(run)
		}
	}
	return false
}

// DescribeStop says who has stopped a run and why, as in "by ann: it hangs". It returns "" if neither is known.
func DescribeStop(run *Run) string {
	if run.StoppedBy == "" && run.StopReason == "" {
		return ""
	}
	text := "by " + cmp.Or(TruncateText(run.StoppedBy), "an operator")
	if run.StopReason != "" {
		text += ": " + TruncateText(run.StopReason)
	}
	return text
}

// NeedsRestart reports whether a call at t repeats the last run because its command never started. That uses up no attempt.
func NeedsRestart(r *Record, s Schedule, t time.Time) bool {
	last := r.Last()
	if last == nil || last.Cause != CauseNotStarted || last.isFinal(r.Pause) {
		return false
	}
	if last.Trigger != "" && last.Attempt > 1 { // The period has had its run, and nobody repeats a manual run.
		return false
	}
	return (s.Grace == 0 || t.Sub(last.Begin) < s.Grace) && s.Period(t).Begin.Equal(last.Begin)
}

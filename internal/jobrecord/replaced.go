package jobrecord

import (
	"slices"
	"time"
)

// Failure is a failed or lost attempt that a later attempt in the same period has replaced.
type Failure struct {
	Host    string    `json:"host"`
	Started time.Time `json:"started"` // on the cluster's clock; later corrections of that clock do not change it
	Exit    *int      `json:"exit"`    // the exit code; nil if the attempt was lost
	Cause   string    `json:"cause,omitempty"`
	// Stderr is the attempt's [Run.Stderr]; see KeepStderr for how long.
	Stderr string `json:"stderr,omitempty"`
	// Attempt is set only for an extra run in a period that already had a success. It shows whether another success has followed.
	Attempt int `json:"attempt,omitempty"`

	isImplied bool // only the number of the next attempt shows the failure, because the record has no replaced attempt
	unknown   unknownFields
}

// ReplacedFailure returns the latest failure among the earlier attempts of a run's period, or nil. The caller must not change it.
func ReplacedFailure(run *Run) *Failure { return run.replaced }

// FirstFailure returns the first failed attempt of a run's period, if the run has replaced at least two failed attempts. Otherwise it
// returns nil. A record keeps this attempt only for the latest period that has one. The caller must not change the result.
func FirstFailure(run *Run) *Failure { return run.first }

// replaceLast puts the next attempt in the place of the last run, and keeps the first and the latest failure of their period.
func (r *Record) replaceLast(next Run) {
	last := r.Last()
	next.replaced, next.first = last.replaced, last.first
	if (next.Attempt > last.Attempt || last.Cause == CauseNotStarted) && last.failed(false) {
		next.replaced, next.first = last.asFailure(), last.rootFailure()
		if last.Done {
			next.replaced.Attempt = last.Attempt
		}
	}
	if next.first != nil {
		for i := range r.Runs {
			r.Runs[i].first = nil
		}
	}
	keepReplacedRun(last, &next)
	*last = next
	r.limitEarlierRuns()
}

// rootFailure returns the earlier failure of the period that most likely explains why r has failed, because later attempts often fail on
// what the first attempt has left behind. It returns nil if no earlier attempt has started its command, or if the period has had a success.
func (r *Run) rootFailure() *Failure {
	switch {
	case r.Done:
		return nil
	case r.first != nil:
		return r.first
	case r.replaced != nil && r.replaced.Cause != CauseNotStarted:
		return r.replaced
	}
	return nil
}

func (r *Run) asFailure() *Failure {
	return &Failure{Host: TruncateText(r.Host), Started: r.Started, Exit: r.Exit, Cause: r.Cause, Stderr: r.Stderr}
}

// failureBeforeLast returns the failure of the run or attempt that preceded the last run, or nil if there was no such failure.
func (r *Record) failureBeforeLast() *Failure {
	last := r.Last()
	switch {
	case last == nil:
		return nil
	case last.replaced != nil && (!last.Done || last.replaced.Attempt == last.Attempt-1):
		return last.replaced
	case last.Done:
		return nil
	case last.Attempt > 1 && !IsFloating(r): // The replaced run of a floating schedule may have ended with an unknown result.
		return &Failure{isImplied: true}
	}
	for _, run := range slices.Backward(r.Runs[:len(r.Runs)-1]) {
		switch {
		case run.Ended == nil && run.Under != "" && run.Token == last.Token: // The runs of one leader can overlap.
		case run.failed(false):
			return run.asFailure()
		default:
			return nil
		}
	}
	return nil
}

// periodOfFailureBeforeLast returns the start of the period of failureBeforeLast, which must not be nil.
func (r *Record) periodOfFailureBeforeLast() time.Time {
	if last := r.Last(); last.replaced != nil || last.Attempt > 1 {
		return last.Begin
	}
	return r.Runs[len(r.Runs)-2].Begin
}

// withStderr returns a copy of a failure with another text, or nil if f is nil. Copies of a Record share their failures.
func (f *Failure) withStderr(text string) *Failure {
	return changedCopy(f, func(f *Failure) { f.Stderr = text })
}

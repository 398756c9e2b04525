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
	// Stderr is the attempt's [Run.Stderr], until a later run fails.
	Stderr string `json:"stderr,omitempty"`
	// Attempt is set only for an extra run in a period that already had a success. It shows whether another success has followed.
	Attempt int `json:"attempt,omitempty"`

	isImplied bool // only the number of the next attempt shows the failure, because versions up to 1.2 keep no replaced attempt
}

// ReplacedFailure returns the latest failure among the earlier attempts of a run's period, or nil. The caller must not change it.
func ReplacedFailure(run *Run) *Failure { return run.replaced }

// failureReplacedBy returns the latest failure of the period, once next has taken the place of r.
func (r *Run) failureReplacedBy(next Run) *Failure {
	if (next.Attempt <= r.Attempt && r.Cause != CauseNotStarted) || !r.failed(false) {
		return r.replaced
	}
	failure := r.asFailure()
	if r.Done {
		failure.Attempt = r.Attempt
	}
	return failure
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

// dropStderr removes the standard error of a run, and that of the failure which the run has replaced.
func (r *Run) dropStderr() {
	r.Stderr = ""
	if r.replaced != nil {
		failure := *r.replaced
		failure.Stderr, r.replaced = "", &failure
	}
}

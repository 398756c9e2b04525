package jobrecord

import "time"

// Failure is a failed or lost attempt that a later attempt in the same period has replaced.
type Failure struct {
	Host    string    `json:"host"`
	Started time.Time `json:"started"` // on the cluster's clock; later corrections of that clock do not change it
	Exit    *int      `json:"exit"`    // the exit code; nil if the attempt was lost
	// Stderr is the attempt's [Run.Stderr], until a later run fails.
	Stderr string `json:"stderr,omitempty"`
}

// ReplacedFailure returns the latest failure among the earlier attempts of a run's period, or nil. The caller must not change it.
func ReplacedFailure(run *Run) *Failure { return run.replaced }

// failureReplacedBy returns the latest failure of the period, once next has taken the place of r.
func (r *Run) failureReplacedBy(next Run) *Failure {
	if next.Attempt <= r.Attempt || !r.failed(false) {
		return r.replaced
	}
	return &Failure{Host: TruncateText(r.Host), Started: r.Started, Exit: r.Exit, Stderr: r.Stderr}
}

// dropStderr removes the standard error of a run, and that of the failure which the run has replaced.
func (r *Run) dropStderr() {
	r.Stderr = ""
	if r.replaced != nil {
		failure := *r.replaced
		failure.Stderr, r.replaced = "", &failure
	}
}

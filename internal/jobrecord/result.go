package jobrecord

// The values of [Run.Result].
const (
	ResultRunning   = "running"
	ResultSucceeded = "succeeded"
	ResultFailed    = "failed" // with an exit code other than 0
	ResultLost      = "lost"   // the run lost its lock before it ended
	ResultEnded     = "ended"  // with an unknown exit code
)

// Result says how the run ended. The record cannot tell a run in progress from a run whose machine has died, so holdsLock says whether
// the run still holds its lock.
func (r *Run) Result(holdsLock bool) string {
	switch {
	case r.Succeeded():
		return ResultSucceeded
	case r.Exit != nil:
		return ResultFailed
	case r.Ended != nil:
		return ResultEnded
	case holdsLock && IsUnexplained(r):
		return ResultRunning
	}
	return ResultLost
}

// IsFailure reports whether a [Run.Result] counts as a failure of the job.
func IsFailure(result string) bool { return result == ResultFailed || result == ResultLost }

// DescribeResult returns a run's result for a table: the [FailureLabel] of a failure, and otherwise the [Run.Result].
func DescribeResult(run *Run, holdsLock bool) string {
	if result := run.Result(holdsLock); !IsFailure(result) {
		return result
	}
	return FailureLabel(run.Exit, run.Cause)
}

func (r *Run) failed(holdsLock bool) bool { return IsFailure(r.Result(holdsLock)) }

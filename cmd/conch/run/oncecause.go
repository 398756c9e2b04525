package run

import (
	"errors"
	"slices"
	"syscall"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
)

// This file finds out why a job's run ended.

// causeOfLoss returns the cause for a run whose lock has ended with err. err is nil if only the command's supervisor has seen the deadline.
func causeOfLoss(err error) string {
	switch {
	case errors.Is(err, sdk.ErrHoldExpired):
		return jobrecord.CauseTimeLimit
	case errors.Is(err, sdk.ErrStalled):
		return jobrecord.CauseStalled
	case errors.Is(err, sdk.ErrBroken), errors.Is(err, sdk.ErrSessionEnded):
		return jobrecord.CauseBroken
	}
	return jobrecord.CauseExpired
}

// isTransientStartFailure reports whether err shows that the command never started, for a reason that may pass. It must be called only if
// the command has no result.
func isTransientStartFailure(err error) bool {
	var fence FenceError
	var start *child.StartError
	var lost *lossError
	switch {
	case errors.As(err, &fence):
		return fence.isTransient
	case errors.As(err, &start):
		return slices.Contains([]error{syscall.EAGAIN, syscall.ENOMEM, syscall.EMFILE, syscall.ENFILE, syscall.ETXTBSY}, start.Err)
	case errors.As(err, &lost):
		return causeOfLoss(lost.cause) == jobrecord.CauseExpired
	}
	return false
}

// ExplainLosses gives a cause and a duration to the runs without an end whose tenures of the job's lock are over. It reports whether the
// record has changed. A run may have recorded its end since r was read, so r may be written only by compare-and-swap.
func ExplainLosses(r *once.Record, tenures []sdk.Tenure) (isChanged bool) {
	for _, run := range r.Runs {
		i := slices.IndexFunc(tenures, func(t sdk.Tenure) bool { return uint64(t.Token) == run.Token && t.ToTime != nil })
		if i < 0 || !jobrecord.IsUnexplained(&run) {
			continue
		}
		cause := ""
		switch tenures[i].Ended {
		case sdk.ReasonExpired:
			cause = jobrecord.CauseExpired
		case sdk.ReasonBroken, sdk.ReasonEnded:
			cause = jobrecord.CauseBroken
		}
		isChanged = jobrecord.RecordLoss(r, run.Token, cause, tenures[i].ToTime.Sub(tenures[i].FromTime))
	}
	return isChanged
}

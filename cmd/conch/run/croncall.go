package run

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
)

var errStopped = errors.New("stopped waiting, because conch cron is stopping or the job's line has changed")

// busyError ends a call of conch cron that would have to wait for another call. The scheduler waits instead, which needs no process.
type busyError struct {
	holder uint64 // the fencing token of the other call, or 0 if that call has ended
}

func (busyError) Error() string { return "another call is running the job" }

// CronCall is Once for a process that conch cron has started. It makes one attempt, and reports its progress to conch cron. It stops
// waiting when conch cron asks it to, but lets a running command finish. Every result is logged with the job's name, because all jobs
// share one log.
func CronCall(ctx context.Context, a *Program, r Request, j Job) (err error) {
	j.link, err = child.OpenPoolLink()
	if err != nil {
		return err
	}
	r.stop = j.link.Stop
	j.Join = false // The scheduler has no use for the result of another replica's run.
	call, err := callOnce(ctx, a, r, j)
	defer call.awaitMail()
	name, took := report.Escape(j.Name), call.took
	var status *Status
	var busy busyError
	switch {
	case err == nil:
		a.printf("%s: succeeded in %s", name, report.Duration(took))
		return nil
	case errors.As(err, &busy):
		j.link.Send(child.Report{Progress: child.Busy, Holder: busy.holder})
		return nil
	case took == 0 && IsOutage(err):
		j.link.Send(child.Report{Progress: child.Unavailable})
	case errors.Is(err, errStopped), errors.Is(err, errNotHolder):
		a.printf("%s: %v", name, err)
		return nil
	case errors.As(err, &status) && status.Err == nil:
		a.PrintAlways("%s: failed with exit code %d after %s", name, status.Code, report.Duration(took))
		return err
	}
	if strings.HasPrefix(err.Error(), name+": ") {
		return err
	}
	return fmt.Errorf("%s: %w", name, err)
}

// IsOutage reports whether a request failed because the cluster was unreachable, overloaded or without a leader.
func IsOutage(err error) bool {
	causes := []error{
		sdk.ErrUnreachable, sdk.ErrNoLeader, sdk.ErrUnavailable, sdk.ErrOverloaded, sdk.ErrUnknownOutcome, sdk.ErrSessionExpired,
		context.DeadlineExceeded, once.ErrLost,
	}
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

// isStopRequested reports whether conch cron has asked this process to stop.
func (t *Request) isStopRequested() bool {
	select {
	case <-t.stop:
		return true
	default:
		return false
	}
}

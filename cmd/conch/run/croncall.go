package run

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
)

// outageRetryInterval is the time between two calls for one due time while the cluster is unavailable.
const outageRetryInterval = time.Second

var (
	errStopped  = errors.New("stopped waiting, because conch cron is stopping")
	errNeverRan = errors.New("waiting for its first due time")
)

// CronCall is Once for a process that conch cron has started. It stops waiting when conch cron stops, but lets a running command
// finish. Every result is reported with the job's name, because all jobs share one log. clusterWait is how long an outage may
// delay the run.
func CronCall(ctx context.Context, a *Program, r Request, j Job, clusterWait time.Duration) (err error) {
	r.stop, err = child.ListenForStop()
	if err != nil {
		return err
	}
	took, err := callUntil(ctx, a, r, j, time.Now().Add(clusterWait))
	name := report.Escape(j.Name)
	var status *Status
	switch {
	case err == nil:
		a.printf("%s: succeeded in %s", name, report.Duration(took))
		return nil
	case errors.Is(err, errStopped), errors.Is(err, errNeverRan):
		a.printf("%s: %v", name, err)
		return nil
	case errors.As(err, &status) && status.Err == nil:
		a.PrintAlways("%s: failed with exit code %d after %s", name, status.Code, report.Duration(took))
		return err
	case strings.HasPrefix(err.Error(), name+": "):
		return err
	}
	return fmt.Errorf("%s: %w", name, err)
}

// callUntil repeats callOnce until the deadline, as long as an outage ends the call before its command has started.
func callUntil(ctx context.Context, a *Program, r Request, j Job, deadline time.Time) (took time.Duration, err error) {
	for isFirst := true; ; isFirst = false {
		took, err = callOnce(ctx, a, r, j)
		if took > 0 || !isOutage(err) || time.Until(deadline) < outageRetryInterval {
			return took, err
		}
		if isFirst {
			a.PrintAlways("%s: %s; trying again until %s",
				report.Escape(j.Name), a.Messages.DescribeError(err), a.Messages.FormatTime(deadline))
		}
		select {
		case <-time.After(outageRetryInterval):
		case <-r.stop:
			return 0, errStopped
		}
	}
}

// isOutage reports whether a call failed because the cluster was unreachable or had no leader.
func isOutage(err error) bool {
	causes := []error{
		sdk.ErrUnreachable, sdk.ErrNoLeader, sdk.ErrUnavailable, sdk.ErrSessionExpired, context.DeadlineExceeded, once.ErrLost,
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

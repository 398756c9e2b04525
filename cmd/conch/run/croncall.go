package run

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/report"
)

var (
	errStopped  = errors.New("stopped waiting, because conch cron is stopping")
	errNeverRan = errors.New("waiting for its first due time")
)

// CronCall is Once for a process that conch cron has started. It stops waiting when conch cron stops, but lets a running command
// finish. Every result is reported with the job's name, because all jobs share one log.
func CronCall(ctx context.Context, a *Program, r Request, j Job) (err error) {
	if r.stop, err = child.ListenForStop(); err != nil {
		return err
	}
	took, err := callOnce(ctx, a, r, j)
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

// isStopRequested reports whether conch cron has asked this process to stop.
func (t *Request) isStopRequested() bool {
	select {
	case <-t.stop:
		return true
	default:
		return false
	}
}

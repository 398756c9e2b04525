package conchcron

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/conch-lock/conch/sdk"
)

const (
	// warningInterval is the shortest time between two warnings about one job.
	warningInterval = 30 * time.Second
	// maxWarnedJobs limits the jobs that get a warning within one warningInterval.
	maxWarnedJobs = 1000
)

// routineErrors occur in healthy programs.
var routineErrors = []error{ErrLocked, ErrRan, ErrPaused, ErrNotLeader, ErrClosed, context.Canceled, sdk.ErrClosed, sdk.ErrSessionClosed}

// failureLog warns about failed ticks, because gocron discards their errors unless the program installs listeners.
type failureLog struct {
	mu       sync.Mutex
	warnedAt map[string]time.Time // by job name
}

// warn logs err with the client's logger, unless err is nil or routine, or the job has just had a warning.
func (f *failureLog) warn(client *sdk.Client, job, message string, err error) {
	if err != nil && !slices.ContainsFunc(routineErrors, func(routine error) bool { return errors.Is(err, routine) }) && f.admit(job) {
		client.Logger().Warn("conchcron: "+message, "job", job, "error", withStack(err))
	}
}

// withStack returns the value to log for err. Only the text handler of log/slog prints an error with %+v by itself.
func withStack(err error) any {
	if _, hasDetails := err.(fmt.Formatter); hasDetails {
		return fmt.Sprintf("%+v", err)
	}
	return err
}

func (f *failureLog) admit(job string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.warnedAt, func(_ string, at time.Time) bool { return time.Since(at) >= warningInterval })
	if _, isRecent := f.warnedAt[job]; isRecent || len(f.warnedAt) >= maxWarnedJobs {
		return false
	}
	f.warnedAt[job] = time.Now()
	return true
}

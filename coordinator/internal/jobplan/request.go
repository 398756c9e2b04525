package jobplan

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/bounds"
	"github.com/conch-lock/conch/internal/jobrecord"
)

const (
	// maxAttempts limits the attempts field, so that it fits into an int everywhere.
	maxAttempts = 1 << 30
	// maxUnixMillis is the end of the year 9999. A record cannot store a later time.
	maxUnixMillis = 253_402_300_799_999
	// maxDuration limits the duration of a run.
	maxDuration = 100 * jobrecord.MaxEvery
)

// decodeCall validates a request, except for its state, and returns the planner's view of the caller.
func decodeCall(q *api.PlanRunRequest, clock *api.CellClock) (c jobrecord.Call, err error) {
	if err := checkRequest(q); err != nil {
		return c, err
	}
	c = jobrecord.Call{
		Retry: q.GetRetry(), Policy: jobrecord.RetryPolicy{Attempts: int(q.GetAttempts())},
		Host: q.GetHost(), User: q.GetUser(), Token: q.GetToken(),
		Called: time.UnixMilli(cmp.Or(int64(q.GetCalledUnixMs()), clock.GetUnixMs())),
		Clock:  jobrecord.Clock{Now: time.UnixMilli(clock.GetUnixMs()), Moved: time.Duration(clock.GetMovedMs()) * time.Millisecond},
	}
	c.Schedule, err = decodeSchedule(q)
	return c, err
}

// checkRequest validates the fields of a request, except for its schedule and state.
func checkRequest(q *api.PlanRunRequest) error {
	if err := bounds.CheckName(q.GetName()); err != nil {
		return fmt.Errorf("name: %w", err)
	}
	switch {
	case q.GetAttempts() > maxAttempts:
		return fmt.Errorf("attempts: got %d: must be at most %d", q.GetAttempts(), maxAttempts)
	case q.GetCalledUnixMs() > maxUnixMillis:
		return fmt.Errorf("called_unix_ms: got %d: must be a time in milliseconds before the year 10000", q.GetCalledUnixMs())
	case q.GetDurationMs() > uint64(maxDuration.Milliseconds()):
		return fmt.Errorf("duration_ms: got %d: must be at most 100 years", q.GetDurationMs())
	case q.GetEnded() && q.GetToken() == 0:
		return errors.New("token: must be the token of the run that has ended")
	case !q.GetEnded() && (q.GetExitCode() != 0 || q.GetDurationMs() != 0):
		return errors.New("exit_code and duration_ms require ended")
	}
	return nil
}

// decodeSchedule validates and returns the schedule of a request.
func decodeSchedule(q *api.PlanRunRequest) (s jobrecord.Schedule, err error) {
	zone, err := decodeZone(cmp.Or(q.GetTz(), "UTC"))
	if err != nil {
		return s, fmt.Errorf("tz: %w", err)
	}
	maxMillis := uint64(jobrecord.MaxEvery.Milliseconds())
	switch {
	case q.GetGraceMs() != 0 && (q.GetGraceMs() < 1000 || q.GetGraceMs() > maxMillis):
		return s, fmt.Errorf("grace_ms: got %d: must be between 1 second and 366 days", q.GetGraceMs())
	case q.GetCron() != "" && (q.GetEveryMs() != 0 || q.GetAtMs() != 0):
		return s, errors.New("cron defines the whole schedule: remove every_ms and at_ms")
	case q.GetCron() != "":
		s, err = jobrecord.ParseCron(q.GetCron(), zone)
		if err != nil {
			return s, fmt.Errorf("cron %.80q: %w", q.GetCron(), err)
		}
	case q.GetEveryMs() == 0:
		return s, errors.New("cron or every_ms is required")
	case q.GetEveryMs() < 1000 || q.GetEveryMs() > maxMillis:
		return s, fmt.Errorf("every_ms: got %d: must be between 1 second and 366 days", q.GetEveryMs())
	case q.GetAtMs() >= uint64(24*time.Hour/time.Millisecond):
		return s, fmt.Errorf("at_ms: got %d: must be less than 24 hours", q.GetAtMs())
	default:
		s = jobrecord.Schedule{Every: fromMillis(q.GetEveryMs()), At: fromMillis(q.GetAtMs()), Zone: zone}
	}
	s.Grace = cmp.Or(fromMillis(q.GetGraceMs()), s.Grace)
	return s, nil
}

func fromMillis(millis uint64) time.Duration { return time.Duration(millis) * time.Millisecond }

// toMillis rounds up, so that a client that sleeps for the result does not wake up early.
func toMillis(d time.Duration) uint64 { return uint64((d + time.Millisecond - 1).Milliseconds()) }

// stateFormat is the text in which a client stores its call's state: the start of the period in Unix milliseconds, and the two tokens.
const stateFormat = "%d.%d.%d"

func formatCallState(s jobrecord.CallState) string {
	if s.Period.Begin.IsZero() {
		return ""
	}
	return fmt.Sprintf(stateFormat, s.Period.Begin.UnixMilli(), s.OwnToken, s.BackedOffToken)
}

func parseCallState(text string) (s jobrecord.CallState, err error) {
	if text == "" {
		return s, nil
	}
	var begin int64
	if _, err := fmt.Sscanf(text, stateFormat, &begin, &s.OwnToken, &s.BackedOffToken); err != nil {
		return s, errors.New("state: must be empty, or the state of the previous response")
	}
	s.Period = jobrecord.Period{Begin: time.UnixMilli(begin), End: time.UnixMilli(begin + 1)}
	return s, nil
}

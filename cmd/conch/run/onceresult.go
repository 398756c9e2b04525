package run

import (
	"errors"
	"fmt"
	"slices"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
)

// explainResult attaches the exit code and the job's name to the result of once.Caller.Call.
func (j *onceRun) explainResult(err error) error {
	name := report.Escape(j.job.Name)
	var skew *once.ClockSkewError
	var skipped *once.Skipped
	switch {
	case errors.As(err, &skew) && skew.Err == nil:
		return exitWith(ExitClockSkew, fmt.Errorf("%s: %w", name, skew))
	case skew != nil:
		j.program.PrintAlways("%s: %v", name, skew)
		return j.explainResult(skew.Err)
	case errors.As(err, &skipped) && skipped.Pause != nil:
		return exitWith(j.job.SkippedExitCode, fmt.Errorf("%s: skipped, %s", name, j.program.Messages.DescribePause(skipped.Pause)))
	case skipped != nil && j.isNested && skipped.Run.Cron != "": // Exit code 0 would report a job that never does its work as healthy.
		return fmt.Errorf("%s: not run, because the job calls itself: remove conch once from the job's command or script", name)
	case skipped != nil:
		if !skipped.Due.IsZero() { // A call that did not get the lock has not noted the skip yet.
			j.amendRecord(func(r *once.Record) bool { return jobrecord.NoteSkip(r, j.job.Schedule, skipped.Due) })
			j.program.PrintAlways("%s: %s", name, DescribeSkippedDue(j.program.Messages, skipped))
		}
		return j.skippedError(skipped.Run)
	case errors.Is(err, once.ErrPeriodEnded):
		return exitWith(j.request.ConflictExitCode, fmt.Errorf("%s: %w", name, err))
	case errors.Is(err, once.ErrNone):
		return fmt.Errorf("%s: %w: check the name with conch jobs ls, or start the first run with conch once NAME --every 24h -- CMD",
			name, err)
	}
	return err
}

// skippedError returns the result of a call that ran nothing, because the given run already covers the period.
func (j *onceRun) skippedError(run once.Run) error {
	joinedCode := 0
	switch run.Result(!j.job.Join) { // A call with Join has held the lock after that run.
	case jobrecord.ResultFailed:
		joinedCode = *run.Exit
	case jobrecord.ResultLost:
		joinedCode = ExitLost
	}
	err := fmt.Errorf("%s: skipped, %s", report.Escape(j.job.Name), DescribeEarlierRun(j.program.Messages, run, j.job.Join))
	switch {
	case !j.job.Join:
		return exitWith(j.job.SkippedExitCode, err)
	case joinedCode < 0 || joinedCode > 255: // Client libraries can record any number, and 256 must not become a success.
		return exitWith(1, err)
	}
	return exitWith(joinedCode, err)
}

// DescribeSkippedDue says why a due time gets no run, and what to do.
func DescribeSkippedDue(p *report.Printer, s *once.Skipped) string {
	return fmt.Sprintf("no run for %s, because the job ran under another schedule on %s at %s: %s",
		p.FormatTime(s.Due), report.Escape(s.Run.Host), p.FormatTime(s.Run.Started), report.SkipRemedy)
}

// DescribeEarlierRun says which run makes a call unnecessary. isOver says that the run is known to hold the lock no longer.
func DescribeEarlierRun(p *report.Printer, run once.Run, isOver bool) string {
	if run.Cause == jobrecord.CauseRestored {
		return "may have run in this period before the cluster was restored"
	}
	verb, result := "ran", ""
	switch r := run.Result(!isOver); {
	case r == jobrecord.ResultFailed:
		result = fmt.Sprintf(" and failed with exit code %d", *run.Exit)
	case r == jobrecord.ResultLost && isOver:
		result = " and lost its lock"
	case r != jobrecord.ResultSucceeded:
		verb = "started"
	}
	return fmt.Sprintf("already %s on %s at %s%s", verb, report.Escape(run.Host), p.FormatTime(run.Started), result)
}

// IsPartOfRun reports whether the environment belongs to a job's run with the given token, or to a conch command within that run.
func IsPartOfRun(getenv func(string) (string, bool), job string, token sdk.Token) bool {
	if lock, _ := getenv("CONCH_LOCK"); lock == job {
		own, _ := getenv("CONCH_TOKEN")
		return own == token.String()
	}
	under, _ := getenv(UnderVariable)
	enclosing, ok := parseEnclosingCommand(under)
	return ok && slices.Contains(enclosing.tokens[:len(enclosing.tokens)-1], token)
}

package report

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/internal/shellcmd"
)

// addRepairSteps ends the status of a job that alerts or has failed with what an operator needs next. No command has a trailing
// comment, because an interactive zsh would pass the comment as arguments.
func (t *textReport) addRepairSteps(j *Job, s *jobrecord.Summary) {
	state, isFailing := s.State(j.Now, j.Running), s.IsFailing(j.Running)
	if !state.Alerts() && !isFailing {
		return
	}
	t.addLine("")
	if failure := j.latestFailure(); isFailing && failure != nil {
		t.addFailure(failure, j.Last(), s.Cron != "", j.Coverage.Position)
	}
	advice := s.Advise(j.Now, j.Running)
	if rejection := s.DescribeRejectedCrontab(j.Now); advice.AllowJobs != "" {
		t.addLine("the job %s: %s", Escape(rejection), advice.AllowJobs)
	} else if rejection != "" {
		t.addLine("the job %s, so the last valid version stays in use", Escape(rejection))
		t.addLine("to list the file's errors, on that host:")
		t.addLine("  conch cron --check FILE")
	}
	if advice.StartReplica != "" {
		t.addLine("the job has no live replica: %s", advice.StartReplica)
		t.addLine("  %s", j.removeCommand())
	}
	if advice.StartStandby != "" {
		t.addLine("the job %s: %s", s.DescribeCoverage(j.Now), advice.StartStandby)
	}
	if advice.AlignReplicas != "" {
		t.addLine("the job %s: %s", s.DescribeCoverage(j.Now), advice.AlignReplicas)
	}
	if s.IsPausedTooLong(j.Now) {
		t.addLine("to end the pause:")
		t.addLine("  %s", j.resumeCommand())
	}
	if advice.Run != "" {
		t.addLine("%s", Escape(advice.Run))
	}
	if advice.ShouldStop {
		t.addLine("  %s", j.StopCommand())
	}
	if advice.ShouldRun {
		t.addRerunCommand(j, s.Cron != "")
	}
}

func (j *Job) resumeCommand() string {
	if j.Cell != "" {
		return shellcmd.Format("conch jobs resume --cell=%s %s", j.Cell, j.Name)
	}
	return shellcmd.Format("conch jobs resume %s", j.Name)
}

func (j *Job) removeCommand() string {
	if j.Cell != "" {
		return shellcmd.Format("conch jobs rm --cell=%s %s", j.Cell, j.Name)
	}
	return shellcmd.Format("conch jobs rm %s", j.Name)
}

// StopCommand returns the command that stops the job's last run. While the job is paused, no retry follows.
func (j *Job) StopCommand() string {
	token := strconv.FormatUint(j.Last().Token, 10)
	if j.Cell != "" {
		return shellcmd.Format("conch locks break --cell=%s %s --token=%s --reason=stopped", j.Cell, j.Name, token)
	}
	return shellcmd.Format("conch locks break %s --token=%s --reason=stopped", j.Name, token)
}

// addRerunCommand says how to run a job now. The record has neither the job's command nor its crontab, and does not say whether that
// crontab allows conch jobs run. Only a job with an expression can belong to conch cron.
func (t *textReport) addRerunCommand(j *Job, hasExpression bool) {
	withJobs := shellcmd.Format("conch jobs run %s", j.Name)
	withOnce := shellcmd.Format("conch once run %s", j.Name)
	if j.Cell != "" {
		withJobs = shellcmd.Format("conch jobs run --cell=%s %s", j.Cell, j.Name)
		withOnce = shellcmd.Format("conch once run --cell=%s %s", j.Cell, j.Name)
	}
	switch {
	case hasExpression:
		t.addLine("to run the job now, if its crontab sets CONCH_ALLOW_RUN=true:")
		t.addLine("  %s", withJobs)
		t.addLine("otherwise, use conch cron --run or conch once run on one of its machines")
	case j.Last() != nil && !strings.HasPrefix(j.Name, "-"): // conch once run rejects other jobs.
		t.addLine("to run the job now, on one of its machines, with its command as CMD:")
		t.addLine("  %s -- CMD", withOnce)
	}
}

// addFailure says how and where a run failed, and where its output is. Only a job with an expression can belong to conch cron.
func (t *textReport) addFailure(f *jobrecord.Failure, last *jobrecord.Run, hasExpression bool, position string) {
	t.addLine("last failure: %s on %s, started at %s", jobrecord.FailureLabel(f.Exit, f.Cause), Escape(f.Host), t.p.FormatTime(f.Started))
	if f.Stderr != "" {
		return
	}
	explanation, isInLog := jobrecord.ExplainMissingOutput(last, Escape(f.Host))
	t.addLine("%s", explanation)
	if isInLog && hasExpression {
		since := f.Started.UTC().Format(time.DateTime) + " UTC"
		unit := "conch-cron"
		if strings.HasPrefix(position, "/etc/conch-cron.d/") {
			unit = "conch-cron-dir"
		}
		t.addLine("to read the log of the packaged unit:")
		t.addLine("  %s", shellcmd.Format("journalctl --unit=%s --since=%s", unit, since))
	}
}

// latestFailure returns the result of the last finished run or attempt if it has failed, or else nil.
func (j *Job) latestFailure() *jobrecord.Failure {
	for _, run := range slices.Backward(j.runs()) {
		switch {
		case jobrecord.IsFailure(run.State):
			return &jobrecord.Failure{Host: run.Host, Started: run.Started, Exit: run.Exit, Cause: run.Cause, Stderr: run.Stderr}
		case run.State != jobrecord.ResultRunning:
			return nil
		case run.Replaced != nil, run.Attempt > 1:
			return run.Replaced
		}
	}
	return nil
}

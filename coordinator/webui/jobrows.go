package webui

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/coordinator/internal/jobindex"
	"github.com/conch-lock/conch/internal/jobrecord"
)

// jobRow is a job's summary. If the job's record is invalid, only Name, Invalid, Problem and State are set. Times are Unix milliseconds.
type jobRow struct {
	Name     string `json:"name"`
	Invalid  bool   `json:"invalid,omitempty"`
	Problem  string `json:"problem,omitempty"`
	Position string `json:"position,omitempty"` // the file and the line in a named crontab

	EveryMillis int64  `json:"every,omitempty"`
	AtMillis    *int64 `json:"at,omitempty"`
	Cron        string `json:"cron,omitempty"`
	Zone        string `json:"tz,omitempty"`
	GraceMillis int64  `json:"grace,omitempty"`
	NextDue     int64  `json:"next,omitempty"`     // 0 during a pause without an end
	Declared    int64  `json:"declared,omitempty"` // when conch cron installed the schedule, if no run has used it yet

	Last          *jobRunRow   `json:"last,omitempty"` // nil if the job has never run
	FailedRuns    int          `json:"failed,omitempty"`
	MissedPeriods int          `json:"missed,omitempty"`
	Pause         *jobPauseRow `json:"pause,omitempty"` // nil unless the job is paused now

	State   string `json:"state"`             // see [jobrecord.State]
	Failing bool   `json:"failing,omitempty"` // the last finished run has failed, even if the job is paused or retrying
	Overdue int    `json:"overdue,omitempty"` // the periods missed since the last run or pause, which MissedPeriods omits
	Recent  string `json:"recent,omitempty"`  // see [jobrecord.Summary.RecentOutcomes]
	Skipped int    `json:"skipped,omitempty"` // see [jobrecord.Summary.CountPaused]

	NextAttempt int64    `json:"retry,omitempty"`
	MayRetry    bool     `json:"mayRetry,omitempty"` // see [jobrecord.Summary.MayRetry]
	Advice      []string `json:"advice,omitempty"`   // the texts of [jobrecord.Advice]
	ShouldStop  bool     `json:"shouldStop,omitempty"`
	IsDeserted  bool     `json:"deserted,omitempty"` // the job has had listed replicas, and all of them are gone
}

// jobRunRow is one run of a job. Times are Unix milliseconds.
type jobRunRow struct {
	Due         int64  `json:"due"`
	Started     int64  `json:"started"`
	Ended       int64  `json:"ended,omitempty"`
	Result      string `json:"result"` // running, lost, stopped, ended, succeeded or "exit code N", and any cause in parentheses
	Failed      bool   `json:"failed,omitempty"`
	Host        string `json:"host,omitempty"`
	Token       jsonID `json:"token,omitempty"` // 0 unless the job's own lock has issued the token
	Attempt     int    `json:"attempt,omitempty"`
	MaxAttempts int    `json:"attempts,omitempty"`
	Missed      int    `json:"missed,omitempty"`   // periods without a run before this run
	Paused      int    `json:"paused,omitempty"`   // further periods before this run, which a pause has skipped
	Stderr      string `json:"stderr,omitempty"`   // only in the view of one job
	NoOutput    string `json:"noOutput,omitempty"` // for a failure without Stderr in that view: where to find the output
	// Stopped says who has stopped the run and why; see [jobrecord.DescribeStop]. Only the view of one job has it.
	Stopped string `json:"stopped,omitempty"`
	// Unkept is how many earlier attempts of the run's period the record no longer has. Only the view of one job has it.
	Unkept int `json:"unkept,omitempty"`
	// RequestedBy is who has requested the run with conch jobs run or the web UI. It is empty for any other run.
	RequestedBy string `json:"requestedBy,omitempty"`
}

// jobReplicaRow is a live replica of a job. Times are Unix milliseconds.
type jobReplicaRow struct {
	Host      string `json:"host"`
	PID       int    `json:"pid"`
	Started   int64  `json:"started"`
	LineHash  string `json:"line,omitempty"`
	LineSince int64  `json:"lineSince"`
	AllowsRun bool   `json:"allowsRun,omitempty"`
	Role      string `json:"role,omitempty"`
}

func jobReplicaTable(replicas []jobrecord.Replica) table {
	result := table{total: len(replicas)}
	for i, r := range replicas {
		row := jobReplicaRow{r.Host, r.PID, r.Started.UnixMilli(), r.LineHash, r.LineSince.UnixMilli(), r.AllowsRun, r.Role}
		result.add(fmt.Sprint(i), row)
	}
	return result
}

// jobPauseRow is an active pause. Times are Unix milliseconds.
type jobPauseRow struct {
	ID     string `json:"id"` // see pauseID
	From   int64  `json:"from"`
	Until  int64  `json:"until,omitempty"` // 0 if the pause has no end
	User   string `json:"user,omitempty"`
	Reason string `json:"reason,omitempty"`
}

func newJobRow(j jobindex.Job, now time.Time, periods periodCounts) jobRow {
	row := jobRow{Name: strings.ToValidUTF8(j.Name, "\uFFFD"), Invalid: j.Invalid != nil, Problem: j.Problem(now)}
	row.State = j.State(now).String()
	if row.Invalid {
		return row
	}
	row.Position = j.Coverage.Position
	row.Failing, row.Overdue, row.Skipped = j.IsFailing(j.Running), periods.overdue, periods.paused
	row.Recent = j.RecentOutcomes(j.Running, periods.overdue, periods.paused)
	advice := j.Advise(now, j.Running)
	row.Advice = []string{advice.StartReplica, advice.StartStandby, advice.AllowJobs, advice.AlignReplicas, advice.Run}
	row.Advice = slices.DeleteFunc(row.Advice, func(text string) bool { return text == "" })
	row.ShouldStop, row.IsDeserted = advice.ShouldStop, j.Coverage.IsEmpty && jobrecord.WasListed(&j.Record)
	row.MayRetry = j.MayRetry(now, j.Running)
	if at, ok := j.NextAttempt(now, j.Running); ok {
		row.NextAttempt = at.UnixMilli()
	}
	row.EveryMillis, row.Cron, row.Zone, row.GraceMillis = j.Every.Milliseconds(), j.Cron, j.Zone, j.Grace.Milliseconds()
	row.NextDue, row.FailedRuns, row.MissedPeriods = j.NextPeriod.UnixMilli(), j.FailedRuns(j.Running), j.MissedPeriods
	if j.DeclaredSince.IsZero() {
		row.AtMillis = j.AtMillis
	} else {
		row.Declared = j.DeclaredSince.UnixMilli()
	}
	if last := j.Last(); last != nil {
		row.Last = new(newJobRunRow(last, j.Running))
	}
	if j.Paused(now) {
		pause := j.Pause
		row.Pause = &jobPauseRow{From: pause.From.UnixMilli(), Until: pause.Until.UnixMilli(), User: pause.User, Reason: pause.Reason}
		row.Pause.ID = pauseID(&j.Record, now)
		if pause.Indefinite() {
			row.NextDue, row.Pause.Until = 0, 0
		}
	}
	return row
}

// maxOutputs is how many attempts show their output: the first and the last.
const maxOutputs = 2

// colourCode matches the escape sequences with which programs colour their output: control sequences, and the selection of a character
// set that tput sgr0 adds.
var colourCode = regexp.MustCompile(`\x1b(\[[0-?]*[ -/]*[@-~]|\(B)`)

// jobRunTable returns a job's runs and the runs that they have replaced, the newest first. runs may be newer than the job's summary.
func jobRunTable(runs []jobrecord.Run, j jobindex.Job) (result table) {
	outputs, hasFailure := 0, false
	add := func(key string, run *jobrecord.Run, holdsLock bool, unkept int) {
		row := newJobRunRow(run, holdsLock)
		row.Unkept = unkept
		if outputs < maxOutputs && run.Stderr != "" {
			row.Stderr = colourCode.ReplaceAllString(jobrecord.LastBytes(run.Stderr, jobrecord.MaxOutputBytes), "")
			outputs++
		}
		if !hasFailure && row.Failed && run.Stderr == "" {
			row.NoOutput, _ = jobrecord.ExplainMissingOutput(&runs[len(runs)-1], cmp.Or(row.Host, "its host"))
		}
		hasFailure = hasFailure || row.Failed
		result.add(key, row)
		result.total++
	}
	for i, run := range slices.Backward(runs) {
		replaced := jobrecord.EarlierRuns(&run)
		holdsLock := i == len(runs)-1 && (j.Running || j.Last() == nil || run.Token != j.Last().Token)
		add(fmt.Sprint(i), &run, holdsLock, max(0, run.Attempt-1-len(replaced)))
		for k, earlier := range slices.Backward(replaced) {
			add(fmt.Sprint(i, ".", k), &earlier, false, 0)
		}
	}
	return result
}

// newJobRunRow describes a run. holdsLock says that the run, if it has not ended, is still in progress.
func newJobRunRow(run *jobrecord.Run, holdsLock bool) jobRunRow {
	row := jobRunRow{
		Due: run.Begin.UnixMilli(), Started: run.Started.UnixMilli(), Host: jobrecord.TruncateText(run.Host),
		Attempt: run.Attempt, MaxAttempts: run.MaxAttempts, Missed: run.Missed, Paused: run.Paused, Stopped: jobrecord.DescribeStop(run),
	}
	if run.Under == "" {
		row.Token = jsonID(run.Token)
	}
	if end, ok := jobrecord.EndOf(run); ok {
		row.Ended = end.UnixMilli()
	}
	if run.Trigger == jobrecord.TriggerRequest {
		row.RequestedBy = cmp.Or(jobrecord.TruncateText(run.User), "an unknown user")
	}
	row.Result, row.Failed = jobrecord.DescribeResult(run, holdsLock), jobrecord.IsFailure(run.Result(holdsLock))
	return row
}

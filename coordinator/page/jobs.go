package page

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/coordinator/internal/jobindex"
	"github.com/conch-lock/conch/coordinator/internal/warnings"
	"github.com/conch-lock/conch/internal/jobrecord"
)

const (
	// jobsView shows one page of the jobs or, if the request has a name, one job with its runs.
	jobsView = "jobs"
	// jobsPerPage is how many jobs a page of the list has, regardless of the request's number of rows.
	jobsPerPage = 500
	// tabJobParseTime limits the time that one update of a tab spends on changed job records. The browser reconnects after 3 s of silence.
	tabJobParseTime = 500 * time.Millisecond
)

// jobRow is a job's summary. If the job's record is invalid, only Name, Invalid and Problem are set. Times are Unix milliseconds.
type jobRow struct {
	Name    string `json:"name"`
	Invalid bool   `json:"invalid,omitempty"`
	Problem string `json:"problem,omitempty"`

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
}

// jobRunRow is one run of a job. Times are Unix milliseconds.
type jobRunRow struct {
	Due         int64  `json:"due"`
	Started     int64  `json:"started"`
	Ended       int64  `json:"ended,omitempty"`
	Result      string `json:"result"` // running, lost, ended, succeeded or "exit code N", and any cause in parentheses
	Failed      bool   `json:"failed,omitempty"`
	Host        string `json:"host,omitempty"`
	Attempt     int    `json:"attempt,omitempty"`
	MaxAttempts int    `json:"attempts,omitempty"`
	Missed      int    `json:"missed,omitempty"` // periods without a run before this run
	Stderr      string `json:"stderr,omitempty"` // only in the view of one job
	// Replaced is the latest failure among the earlier attempts in the run's period. Only the view of one job has it.
	Replaced *jobRunRow `json:"replaced,omitempty"`
}

// jobPauseRow is an active pause. Times are Unix milliseconds.
type jobPauseRow struct {
	From   int64  `json:"from"`
	Until  int64  `json:"until,omitempty"` // 0 if the pause has no end
	User   string `json:"user,omitempty"`
	Reason string `json:"reason,omitempty"`
}

// jobsState is what a tab in the view of jobs shows. The tab's goroutine computes it outside the event loop.
type jobsState struct {
	updated time.Time
	jobs    table
	notice  string // says which jobs a limit has left out
	runs    table  // only in the view of one job
	runsOf  jobindex.Job
}

// updateJobs keeps the jobs of a tab that shows them up to date. It must not be called on the event loop.
func (p *Page) updateJobs(ctx context.Context, t *tab) {
	q, state := &t.request, &t.jobs
	if q.View != jobsView || p.cfg.Jobs == nil || time.Since(state.updated) < warningInterval {
		return
	}
	s := p.cfg.Jobs.Read(ctx, jobindex.Query{
		MaxAge:    warningInterval,
		ParseTime: tabJobParseTime,
		IsVisible: func(name string) bool { return (q.Name == "" || name == q.Name) && q.visiblePart.showsJob(name) },
	})
	state.updated, state.jobs, state.notice = time.Now(), jobTable(s, q), ""
	for _, w := range warnings.ForUnmonitoredJobs(s) {
		state.notice = w.Text
	}
	if s.Unparsed > 0 {
		state.notice = fmt.Sprintf("reading the remaining jobs (%d)", s.Unparsed)
	}
	switch {
	case q.Name == "" || len(s.Jobs) == 0 || s.Jobs[0].Invalid != nil:
		state.runs, state.runsOf = table{}, jobindex.Job{}
	case s.Jobs[0] != state.runsOf:
		if runs, ok := p.cfg.Jobs.ReadRuns(ctx, q.Name); ok {
			state.runs, state.runsOf = jobRunTable(runs, s.Jobs[0]), s.Jobs[0]
		}
	}
}

// addTo adds the state to a frame.
func (s *jobsState) addTo(f *frame) {
	jobs, runs := s.jobs, s.runs
	f.tables[jobsView], f.tables["runs"], f.objects["jobsNotice"] = &jobs, &runs, s.notice
}

// jobTable returns the requested page of the jobs that match the request's search. If the page starts beyond the end, jobTable returns
// the last page.
func jobTable(s *jobindex.Snapshot, q *Request) table {
	jobs := s.Jobs
	if words := strings.Fields(q.search()); len(words) > 0 && q.Name == "" {
		jobs = slices.DeleteFunc(slices.Clone(jobs), func(j jobindex.Job) bool { return !jobMatches(j, s.Now, words) })
	}
	result := table{total: len(jobs), firstRow: q.First}
	if q.First >= len(jobs) {
		result.firstRow = max(0, len(jobs)-1) / jobsPerPage * jobsPerPage
	}
	seen := map[string]bool{} // Names that are not UTF-8 may look alike, and the keys of rows must differ.
	for _, j := range jobs[result.firstRow:min(len(jobs), result.firstRow+jobsPerPage)] {
		if row := newJobRow(j, s.Now); !seen[row.Name] {
			seen[row.Name] = true
			result.add(row.Name, row)
		}
	}
	return result
}

// jobMatches reports whether each word occurs in the job's name, its last host or its state. The words are in lower case.
func jobMatches(j jobindex.Job, now time.Time, words []string) bool {
	text := j.Name + " " + j.Problem(now)
	if j.Invalid == nil {
		if last := j.Last(); last != nil {
			text += " " + last.Host
		}
		if j.Paused(now) {
			text += " paused"
		}
		if j.IsLate(now) {
			text += " late"
		}
		if j.IsFailing(j.Running) {
			text += " failed"
		}
	}
	text = strings.ToLower(text)
	return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(text, word) })
}

func newJobRow(j jobindex.Job, now time.Time) jobRow {
	row := jobRow{Name: strings.ToValidUTF8(j.Name, "\uFFFD"), Invalid: j.Invalid != nil, Problem: j.Problem(now)}
	if row.Invalid {
		return row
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
		if pause.Indefinite() {
			row.NextDue, row.Pause.Until = 0, 0
		}
	}
	return row
}

// jobRunTable returns a job's runs, the newest first. runs may be newer than the job's summary.
func jobRunTable(runs []jobrecord.Run, j jobindex.Job) table {
	result := table{total: len(runs)}
	hasStderr := false
	addStderr := func(row *jobRunRow, text string) {
		if !hasStderr && text != "" {
			row.Stderr, hasStderr = text[max(0, len(text)-jobrecord.MaxStderrBytes):], true
		}
	}
	for i, run := range slices.Backward(runs) {
		row := newJobRunRow(&run, i == len(runs)-1 && (j.Running || j.Last() == nil || run.Token != j.Last().Token))
		addStderr(&row, run.Stderr)
		if failure := jobrecord.ReplacedFailure(&run); failure != nil {
			attempt := jobrecord.Run{
				Period: run.Period, Host: failure.Host, Started: failure.Started, Exit: failure.Exit, Cause: failure.Cause,
			}
			row.Replaced = new(newJobRunRow(&attempt, false))
			addStderr(row.Replaced, failure.Stderr)
		}
		result.add(fmt.Sprint(i), row)
	}
	return result
}

// newJobRunRow describes a run. holdsLock says that the run, if it has not ended, is still in progress.
func newJobRunRow(run *jobrecord.Run, holdsLock bool) jobRunRow {
	row := jobRunRow{
		Due: run.Begin.UnixMilli(), Started: run.Started.UnixMilli(), Host: jobrecord.TruncateText(run.Host),
		Attempt: run.Attempt, MaxAttempts: run.MaxAttempts, Missed: run.Missed,
	}
	if end, ok := jobrecord.EndOf(run); ok {
		row.Ended = end.UnixMilli()
	}
	switch {
	case run.Succeeded():
		row.Result = "succeeded"
	case run.Exit != nil:
		row.Result, row.Failed = jobrecord.FailureLabel(run.Exit, run.Cause), true
	case run.Ended != nil:
		row.Result = "ended"
	case holdsLock:
		row.Result = "running"
	default:
		row.Result, row.Failed = jobrecord.FailureLabel(nil, run.Cause), true
	}
	return row
}

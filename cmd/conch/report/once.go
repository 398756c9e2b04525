package report

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk/once"
)

// SkipRemedy says what to do about a due time that has lost its run to another schedule.
const SkipRemedy = "run the job by hand, and rename it if two services share its name"

// jobRunJSON is the JSON form of one run of a job.
type jobRunJSON struct {
	once.Run
	// State is the [jobrecord.Run.Result].
	State string `json:"state"`
	// Replaced is the latest failure among the earlier attempts in the run's period.
	Replaced *jobrecord.Failure `json:"replaced,omitempty"`
	// First is the first failure in the run's period, if Replaced is a later failure.
	First *jobrecord.Failure `json:"first,omitempty"`
	// Earlier holds the [jobrecord.EarlierRuns]. Only the status of one job has it.
	Earlier []jobRunJSON `json:"earlier,omitempty"`
}

func newJobRunJSON(run once.Run, running bool) jobRunJSON {
	return jobRunJSON{Run: run, State: run.Result(running), Replaced: jobrecord.ReplacedFailure(&run), First: jobrecord.FirstFailure(&run)}
}

// withEarlier returns the runs that r has replaced, and then r.
func (r *jobRunJSON) withEarlier() []jobRunJSON { return slices.Concat(r.Earlier, []jobRunJSON{*r}) }

// describeResult returns the exit code and the cause of a failed or lost run, or else the run's state.
func (r *jobRunJSON) describeResult() string {
	return jobrecord.DescribeResult(&r.Run, r.State == jobrecord.ResultRunning)
}

// declarationJSON is the JSON form of a schedule that conch cron has installed, and that no run has used yet.
type declarationJSON struct {
	Cron        string    `json:"cron"`
	Zone        string    `json:"tz"`
	GraceMillis int64     `json:"grace_ms"`
	Since       time.Time `json:"since"`
}

// newDeclarationJSON returns a job's declaration, or nil if it has none.
func newDeclarationJSON(s *jobrecord.Summary) *declarationJSON {
	if s.DeclaredSince.IsZero() {
		return nil
	}
	return &declarationJSON{s.Cron, s.Zone, s.Grace.Milliseconds(), s.DeclaredSince}
}

// Job is the state of a conch once job at the time Now on the cell's clock.
type Job struct {
	once.Record
	Name    string
	Cell    string // for suggested commands; empty for the default cell
	Running bool   // the job's newest run is still in progress
	Now     time.Time
	Invalid error // why the job's key holds no valid record; Record is then empty
	// IsOwnRun says that this process is part of the run in progress, as the check of a heartbeat job is.
	IsOwnRun bool
	// Replicas are the live replicas of conch cron. The list is nil, and Coverage is zero, if they are unknown.
	Replicas []jobrecord.Replica
	Coverage jobrecord.Coverage
}

// Summarize returns the job's summary, with its coverage. ok is false if the record describes no job.
func (j *Job) Summarize() (s jobrecord.Summary, ok bool) {
	s, ok = jobrecord.Summarize(j.Record)
	s.Coverage = j.Coverage
	return s, ok
}

func (j *Job) runs() []jobRunJSON {
	runs := make([]jobRunJSON, 0, len(j.Runs))
	for i, run := range j.Runs {
		entry := newJobRunJSON(run, j.Running && i == len(j.Runs)-1)
		for _, earlier := range jobrecord.EarlierRuns(&run) {
			entry.Earlier = append(entry.Earlier, newJobRunJSON(earlier, false))
		}
		runs = append(runs, entry)
	}
	return runs
}

// Problem says why the job needs attention, such as "failed with exit code 3". It returns "" for a healthy job.
func (j *Job) Problem() string {
	if j.Invalid != nil {
		return jobrecord.DescribeInvalid(j.Invalid)
	}
	if s, ok := j.Summarize(); ok {
		if j.IsOwnRun {
			s.IgnorePriorFailure()
		}
		return s.Problem(j.Now, j.Running)
	}
	return ""
}

// JobState is a job's state and, if that state alerts, the reason. State is empty if the record describes no job.
type JobState struct {
	State string `json:"state,omitempty"`
	Alert string `json:"alert,omitempty"`
}

// State returns the job's state.
func (j *Job) State() JobState {
	if j.Invalid != nil {
		return JobState{jobrecord.StateInvalid.String(), jobrecord.DescribeInvalid(j.Invalid)}
	}
	if s, ok := j.Summarize(); ok {
		return j.stateOf(&s)
	}
	return JobState{}
}

func (j *Job) stateOf(s *jobrecord.Summary) JobState {
	return JobState{s.State(j.Now, j.Running).String(), s.Alert(j.Now, j.Running)}
}

// describeSchedule returns a job's schedule, such as "every 24h" or "30 2 * * 1-5 (Europe/Rome)".
func describeSchedule(s *jobrecord.Summary) string {
	if s.Cron != "" {
		return fmt.Sprintf("%s (%s)", SingleLine(s.Cron), Escape(s.Zone))
	}
	return "every " + ExactDuration(s.Every)
}

// pauseJSON is the JSON form of an active pause.
type pauseJSON struct {
	Since  time.Time  `json:"since"`
	Until  *time.Time `json:"until"` // null if the pause lasts until conch jobs resume
	User   string     `json:"user"`
	Reason string     `json:"reason,omitempty"`
}

// activePause returns the job's pause, or nil if the job is not paused.
func (j *Job) activePause() *pauseJSON {
	if !j.Paused(j.Now) {
		return nil
	}
	return &pauseJSON{j.Pause.From, PauseUntil(j.Pause), j.Pause.User, j.Pause.Reason}
}

// PauseUntil returns the end of a pause, or nil if the pause is indefinite.
func PauseUntil(pause *once.Pause) *time.Time {
	if pause.Indefinite() {
		return nil
	}
	return &pause.Until
}

// PauseEnd says when a pause ends, such as "until 14:00:00".
func (p *Printer) PauseEnd(pause *once.Pause) string {
	if pause.Indefinite() {
		return "until it is resumed"
	}
	return "until " + p.FormatTime(pause.Until)
}

// DescribePause says who paused a job, until when, and why.
func (p *Printer) DescribePause(pause *once.Pause) string {
	text := fmt.Sprintf("paused by %s %s", Escape(pause.User), p.PauseEnd(pause))
	if pause.Reason != "" {
		text += ": " + SingleLine(pause.Reason)
	}
	return text
}

// Jobs lists jobs, with their last run.
func (p *Printer) Jobs(pages iter.Seq2[[]Job, error]) error {
	type entry struct {
		Name        string      `json:"name"`
		EveryMillis int64       `json:"every_ms"`
		Last        *jobRunJSON `json:"last"` // the newest run, or null if the job has never run
		// The start of the next period; in the past if the current period has no run yet; null in an indefinite pause.
		Next     *time.Time       `json:"next"`
		Failed   int              `json:"failed"`
		Missed   int              `json:"missed"`
		Pause    *pauseJSON       `json:"pause,omitempty"`
		Problem  string           `json:"problem,omitempty"`
		Late     bool             `json:"late,omitempty"`
		Invalid  bool             `json:"invalid,omitempty"`
		Declared *declarationJSON `json:"declared,omitempty"`
		Position string           `json:"position,omitempty"` // the file and the line in a named crontab
		JobState

		schedule string // empty if the record describes no job
	}
	of := func(j Job) entry {
		e := entry{Name: j.Name, EveryMillis: j.EveryMillis, Pause: j.activePause(), Invalid: j.Invalid != nil}
		e.Problem, e.Position = jobrecord.ProblemForJSON(j.Problem()), j.Coverage.Position
		summary, ok := j.Summarize()
		if !ok {
			e.JobState = j.State()
			return e
		}
		e.JobState = j.stateOf(&summary)
		gap, missed := j.Missed(j.Now)
		e.Late, e.Declared, e.schedule = summary.IsLate(j.Now), newDeclarationJSON(&summary), describeSchedule(&summary)
		if last := j.Last(); last != nil {
			e.Last = new(newJobRunJSON(*last, j.Running))
		}
		e.Next, e.Failed, e.Missed = &gap.End, summary.FailedRuns(j.Running), summary.MissedPeriods+missed
		if e.Pause != nil && e.Pause.Until == nil {
			e.Next = nil
		}
		return e
	}
	return writeListing(p, "jobs", pages, func(j Job) any { return of(j) },
		[]string{"JOB", "EVERY", "LAST RUN", "RESULT", "HOST", "NEXT", "FAILED", "MISSED"}, func(j Job) []string {
			e := of(j)
			if e.Invalid {
				return []string{Escape(e.Name), "", "", "invalid record", "", "", "", ""}
			}
			if e.schedule == "" {
				return []string{Escape(e.Name), "", "", "", "", "", "", ""}
			}
			next := "paused"
			if e.Pause == nil {
				next = p.FormatTime(*e.Next)
			} else if e.Pause.Until != nil {
				next += " " + p.PauseEnd(j.Pause)
			}
			if e.Late {
				next += " (late)"
			}
			started, result, host := "never", "", ""
			if e.Last != nil {
				started, result, host = p.FormatTime(e.Last.Started), e.Last.describeResult(), Escape(e.Last.Host)
			}
			return []string{
				j.Coverage.WithPosition(Escape(e.Name)), strings.TrimPrefix(e.schedule, "every "), started, result, host,
				next, fmt.Sprint(e.Failed), fmt.Sprint(e.Missed),
			}
		})
}

// Job prints the runs of a job, oldest first, and its missed and paused periods.
func (p *Printer) Job(j Job) error {
	runs := j.runs()
	summary, isJob := j.Summarize()
	if p.JSON {
		_, missed := j.Missed(j.Now)
		return p.WriteJSON(struct {
			Name        string              `json:"name"`
			EveryMillis int64               `json:"every_ms"`
			Runs        []jobRunJSON        `json:"runs"`
			Missed      int                 `json:"missed"` // the number of periods missed since the newest run
			Pause       *pauseJSON          `json:"pause,omitempty"`
			Declared    *declarationJSON    `json:"declared,omitempty"`
			Replicas    []jobrecord.Replica `json:"replicas"`
			Position    string              `json:"position,omitempty"`
			JobState
		}{
			j.Name, j.EveryMillis, runs, j.missedBeforePause() + missed, j.activePause(), newDeclarationJSON(&summary),
			j.Replicas, j.Coverage.Position, j.State(),
		})
	}
	if !isJob {
		return p.Line("no recorded run of %s: list the jobs with conch jobs ls", Escape(j.Name))
	}
	t := p.newTextReport()
	t.addLine("%s: %s", j.Coverage.WithPosition(Escape(j.Name)), describeSchedule(&summary))
	if since := summary.DeclaredSince; !since.IsZero() {
		t.addLine("scheduled since %s", p.FormatTime(since))
	}
	switch {
	case summary.IsLate(j.Now):
		t.addLine("late: a run was due at %s", p.FormatTime(summary.AwaitedDue))
	case !summary.DeclaredSince.IsZero() && !j.Paused(j.Now):
		t.addLine("next run due at %s", p.FormatTime(summary.NextPeriod))
	}
	if due := summary.SkippedDue(j.Now); !due.IsZero() {
		t.addLine("skipped: the run of %s followed a run of another schedule too closely; %s", p.FormatTime(due), SkipRemedy)
	}
	if j.Paused(j.Now) {
		t.addLine("%s", p.DescribePause(j.Pause))
	}
	if len(runs) == 0 {
		t.addLine("no recorded run")
	}
	if rows := p.historyRows(&j, runs); len(rows) > 0 {
		t.addTable("", []string{"PERIOD", "RESULT", "STARTED", "TOOK", "HOST", "USER", "TOKEN"}, rows)
	}
	for _, latest := range runs {
		for _, run := range latest.withEarlier() {
			if stop := jobrecord.DescribeStop(&run.Run); stop != "" {
				t.addLine("the run started at %s was stopped %s", p.FormatTime(run.Started), SingleLine(stop))
			}
		}
	}
	t.addReplicas(j.Replicas)
	for _, latest := range runs {
		for _, run := range latest.withEarlier() {
			t.addOutput(latest.Keeps, p.FormatTime(run.Started), run.Stderr)
		}
	}
	t.addRepairSteps(&j, &summary)
	return t.write()
}

// missedBeforePause returns the number of periods without a run between the last run and the pause.
func (j *Job) missedBeforePause() int {
	if j.Pause == nil {
		return 0
	}
	return j.Pause.Missed
}

// historyRows returns a row for each run of a job, for each run that another has replaced, and for each gap between the runs.
func (p *Printer) historyRows(j *Job, runs []jobRunJSON) (rows [][]string) {
	addGap := func(from string, missed, paused int) {
		var counts []string
		if missed > 0 {
			counts = append(counts, Count(missed, "period")+" missed")
		}
		if paused > 0 {
			counts = append(counts, Count(paused, "period")+" paused")
		}
		if len(counts) > 0 {
			rows = append(rows, []string{from, strings.Join(counts, ", ")})
		}
	}
	gapBegin := "before"
	for _, run := range runs {
		addGap(gapBegin, run.Missed, run.Paused)
		gapBegin = p.FormatTime(run.End)
		for _, earlier := range run.Earlier {
			rows = append(rows, p.runRow(&earlier, true))
		}
		rows = append(rows, p.runRow(&run, false))
	}
	addGap(gapBegin, j.missedBeforePause(), 0)
	gap, missed := j.Missed(j.Now)
	addGap(p.FormatTime(gap.Begin), missed, 0)
	return rows
}

// runRow returns the row of a run in the history of its job. isReplaced says that the period has a later run.
func (p *Printer) runRow(run *jobRunJSON, isReplaced bool) []string {
	result, took := run.describeResult(), ""
	if isReplaced && jobrecord.IsFailure(run.State) {
		result += ", repeated"
	}
	if run.Attempt > 1 {
		result += ", " + Ordinal(run.Attempt) + " run"
	}
	if run.Attempt > 1 && run.Attempt <= run.MaxAttempts {
		result += fmt.Sprintf(" of %d", run.MaxAttempts)
	}
	if run.Trigger == jobrecord.TriggerRequest {
		result += ", requested"
	}
	if end, ok := jobrecord.EndOf(&run.Run); ok {
		took = Duration(max(0, end.Sub(run.Started)))
	}
	return []string{
		p.FormatTime(run.Begin), result, p.FormatTime(run.Started), took, Escape(run.Host), Escape(run.User), uintOrBlank(run.Token),
	}
}

// addReplicas adds a table of a job's live replicas, if it has any.
func (t *textReport) addReplicas(replicas []jobrecord.Replica) {
	if len(replicas) == 0 {
		return
	}
	var rows [][]string
	header := []string{"REPLICA", "PID", "STARTED", "LINE HASH", "LINE LOADED"}
	for _, r := range replicas {
		row := []string{Escape(r.Host), fmt.Sprint(r.PID), t.p.FormatTime(r.Started), Escape(r.LineHash), t.p.FormatTime(r.LineSince)}
		if r.Role != "" {
			header, row = []string{"REPLICA", "PID", "STARTED", "CRONTAB HASH", "LOADED", "ROLE"}, append(row, r.Role)
		}
		rows = append(rows, row)
	}
	t.addLine("")
	t.addTable("", header, rows)
}

// addOutput adds the output that a failed run has kept, if there is any. A line cannot move the cursor or pose as a row.
func (t *textReport) addOutput(keeps, started, text string) {
	if text == "" {
		return
	}
	t.addLine("")
	what := "standard error"
	if keeps == jobrecord.KeepsOutput {
		what = "output"
	}
	t.addLine("%s of the run started at %s:", what, started)
	for line := range strings.Lines(text) {
		t.addLine("  | %s", Escape(strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", "    ")))
	}
}

// ExactDuration formats a duration as people write it: 24h, not 24h0m0s.
func ExactDuration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

package webui

import (
	"context"
	"fmt"
	"time"

	"github.com/conch-lock/conch/coordinator/internal/jobindex"
	"github.com/conch-lock/conch/coordinator/internal/warnings"
	"github.com/conch-lock/conch/internal/jobrecord"
)

const (
	// jobsView shows one page of the jobs or, if the request has a name, one job with its runs.
	jobsView = "jobs"
	// jobsPerPage is how many jobs a page has in name order, regardless of the request's number of rows.
	jobsPerPage = 500
	// tabJobParseTime limits the time that one update of a tab spends on changed job records. The browser reconnects after 3 s of silence.
	tabJobParseTime = 500 * time.Millisecond
	// A view that shows only the number of jobs with a problem updates that number every jobCountInterval, and spends at most
	// jobCountParseTime on changed records.
	jobCountInterval  = 5 * time.Second
	jobCountParseTime = 50 * time.Millisecond
	// maxOverdueCountTime limits the time that one update of a tab spends on cron expressions. The next update continues the work.
	maxOverdueCountTime = 100 * time.Millisecond
)

// jobProblems is the number that the navigation shows for the jobs.
type jobProblems struct {
	Count        int  `json:"count"`
	IsIncomplete bool `json:"incomplete,omitempty"` // further jobs may have a problem
}

// jobsState is what a tab shows of the jobs. The tab's goroutine computes it outside the event loop.
type jobsState struct {
	updated  time.Time
	counted  time.Time // when problems last covered all records
	problems jobProblems
	warnings []warnings.Warning // only in the overview

	jobs    table
	counts  map[string]int          // the jobs that match the search, by the name of a filter, and under "all"
	periods map[string]periodCounts // by name, for the rows of jobs
	notice  string                  // says which jobs a limit has left out
	runs    table                   // only in the view of one job
	runsOf  jobindex.Job

	replicas    table // only in the view of one job
	hasUnparsed bool  // the time for parsing ran out before jobs was complete
}

// periodCounts caches [jobrecord.Summary.CountOverdue] and [jobrecord.Summary.CountPaused]. For a cron expression, the counts change only
// at a full minute.
type periodCounts struct {
	summary         *jobrecord.Summary
	minute          time.Time
	overdue, paused int
}

// updateJobs keeps a tab's jobs up to date. It must not be called on the event loop.
func (p *UI) updateJobs(ctx context.Context, t *tab) {
	q, state := &t.request, &t.jobs
	if p.cfg.Jobs == nil || !state.needsUpdate() {
		return
	}
	query := jobindex.Query{MaxAge: warningInterval, ParseTime: tabJobParseTime, IsVisible: q.visiblePart.showsJob}
	var all *jobindex.Snapshot
	switch {
	case q.View == "overview":
		all = p.cfg.Jobs.Read(ctx, query)
		state.warnings = jobWarnings(all)
	case q.View == jobsView && q.Name == "":
		all = p.cfg.Jobs.Read(ctx, query)
		state.setList(all, q)
	case q.View == jobsView:
		query.IsVisible = func(name string) bool { return name == q.Name && q.visiblePart.showsJob(name) }
		one := p.cfg.Jobs.Read(ctx, query)
		state.setList(one, &Request{})
		state.updateRuns(ctx, p.cfg.Jobs, one)
		state.updateReplicas(ctx, p.cfg.Jobs, one)
	}
	if all == nil && time.Since(state.counted) >= jobCountInterval {
		all = p.cfg.Jobs.Read(ctx, jobindex.Query{MaxAge: warningInterval, ParseTime: jobCountParseTime, IsVisible: q.visiblePart.showsJob})
	}
	if all != nil {
		state.countProblems(all)
	}
	state.updated = time.Now()
}

// needsUpdate reports whether the state is old. A list that still lacks records is updated without a pause.
func (s *jobsState) needsUpdate() bool {
	return s.hasUnparsed || time.Since(s.updated) >= warningInterval
}

func (s *jobsState) countProblems(all *jobindex.Snapshot) {
	s.problems = jobProblems{IsIncomplete: all.IsIncomplete()}
	for _, j := range all.Jobs {
		if needsAttention(&j, j.State(all.Now), all.Now) {
			s.problems.Count++
		}
	}
	if all.Unparsed == 0 {
		s.counted = time.Now()
	}
}

// updateRuns reads the runs of a snapshot's only job, if the job has changed.
func (s *jobsState) updateRuns(ctx context.Context, index *jobindex.Index, one *jobindex.Snapshot) {
	switch {
	case len(one.Jobs) == 0 || one.Jobs[0].Invalid != nil:
		s.runs, s.runsOf = table{}, jobindex.Job{}
	case one.Jobs[0] != s.runsOf:
		if record, err := index.ReadRecord(ctx, one.Jobs[0].Name); err == nil {
			s.runs, s.runsOf = jobRunTable(record.Runs, one.Jobs[0]), one.Jobs[0]
		}
	}
}

// updateReplicas reads the live replicas of a snapshot's only job.
func (s *jobsState) updateReplicas(ctx context.Context, index *jobindex.Index, one *jobindex.Snapshot) {
	if len(one.Jobs) == 0 {
		s.replicas = table{}
	} else if replicas, ok := index.ReadReplicas(ctx, one.Jobs[0], one.Now, tabJobParseTime); ok {
		s.replicas = jobReplicaTable(replicas)
	}
}

// addTo adds the state to a frame.
func (s *jobsState) addTo(f *frame) {
	jobs, runs, replicas := s.jobs, s.runs, s.replicas
	f.tables[jobsView], f.tables["runs"], f.tables["replicas"] = &jobs, &runs, &replicas
	f.objects["jobsNotice"], f.objects["jobCounts"] = s.notice, s.counts
}

// setList selects the requested page of the jobs. If the page starts beyond the end, setList selects the last page.
func (s *jobsState) setList(snapshot *jobindex.Snapshot, q *Request) {
	jobs, counts := selectJobs(snapshot, q)
	first, rows := q.First, jobsPerPage
	if q.key().Order == ByUrgent {
		rows = q.Rows
	}
	if first >= len(jobs) {
		first = max(0, len(jobs)-1) / rows * rows
	}
	s.jobs, s.counts, s.notice = table{total: len(jobs), firstRow: first}, counts, ""
	jobs = jobs[first:min(len(jobs), first+rows)]
	s.countPeriods(jobs, snapshot.Now)
	seen := map[string]bool{} // Names that are not UTF-8 may look alike, and the keys of rows must differ.
	for _, j := range jobs {
		if row := newJobRow(*j, snapshot.Now, s.periods[j.Name]); !seen[row.Name] {
			seen[row.Name] = true
			s.jobs.add(row.Name, row)
		}
	}
	for _, w := range warnings.ForUnmonitoredJobs(snapshot) {
		s.notice = w.Text
	}
	s.hasUnparsed = snapshot.Unparsed > 0 && !snapshot.Stale
	if snapshot.Unparsed > 0 {
		s.notice = fmt.Sprintf("reading the remaining jobs (%d)", snapshot.Unparsed)
	}
}

// countPeriods updates the counts of the listed jobs, and drops the other counts.
func (s *jobsState) countPeriods(jobs []*jobindex.Job, now time.Time) {
	counts, minute, start := map[string]periodCounts{}, now.Truncate(time.Minute), time.Now()
	for _, j := range jobs {
		if j.Invalid != nil || (j.Pause == nil && !now.After(j.NextPeriod)) {
			continue
		}
		count := s.periods[j.Name]
		isCurrent := count.summary == j.Summary && count.minute.Equal(minute)
		if j.Cron == "" || (!isCurrent && time.Since(start) < maxOverdueCountTime) {
			count = periodCounts{j.Summary, minute, j.CountOverdue(now), j.CountPaused(now)}
		}
		counts[j.Name] = count
	}
	s.periods = counts
}

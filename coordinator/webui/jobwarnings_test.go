package webui

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/internal/jobindex"
	"github.com/conch-lock/conch/coordinator/internal/warnings"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/jobrecord"
)

// TestFailedJobWarningsAreLimitedAndFilteredByPermission checks that warnings name failed jobs, are limited in number, and neither name
// nor count hidden jobs.
func TestFailedJobWarningsAreLimitedAndFilteredByPermission(t *testing.T) {
	s := newPageHarness(t)
	s.cfg.Jobs = jobindex.New(jobindex.Config{
		Do:      s.cfg.Do,
		Machine: s.cfg.Machine,
		Clock:   func() (int64, int64) { return time.Now().UnixMilli(), 0 },
	})
	put := func(job string, exit int) {
		value := fmt.Sprintf(`{"every_ms":86400000,"at_ms":0,"runs":[{"end":%q,"host":"h1","exit":%d}]}`,
			time.Now().Format(time.RFC3339), exit)
		s.applyOpsAt(time.Now(), &machine.Txn{
			Txn: store.Txn{Success: []store.Op{{Put: &store.PutOp{Key: "once/" + job, Value: []byte(value)}}}},
		})
	}
	jobTexts := func(part *Part) (texts []string) {
		for _, w := range s.Warnings(t.Context(), part) {
			if w.GetWhat() == "job" {
				texts = append(texts, w.GetText())
			}
		}
		return texts
	}
	for i := range 600 { // more than one step of the index
		put(fmt.Sprintf("team-a/%03d", i), i%2)
	}
	put("team-b/backup", 3)
	if texts := jobTexts(nil); len(texts) != warnings.MaxPerKind+1 || !strings.Contains(texts[warnings.MaxPerKind], "(281)") {
		t.Errorf("an unrestricted viewer sees the %d job warnings %q, want %d, with \"(281)\" in the last",
			len(texts), texts, warnings.MaxPerKind+1)
	}
	nothing := Among{Has: func(string) bool { return false }}
	teamB := &Part{
		Locks:     nothing,
		Elections: nothing,
		Sessions:  nothing,
		MaySeeJob: func(name string) bool { return strings.HasPrefix(name, "team-b/") },
	}
	const want = "job team-b/backup failed with exit code 3 (last run on h1): see conch jobs status team-b/backup"
	if texts := jobTexts(teamB); len(texts) != 1 || texts[0] != want {
		t.Errorf("team-b sees the warnings %q, want only %q", texts, want)
	}
	for name, want := range map[string]string{"": "[team-b/backup] 0", "team-b/backup": "[team-b/backup] 1", "team-a/001": "[] 0"} {
		viewer := &tab{request: Request{View: jobsView, Name: name, visiblePart: teamB}}
		s.updateJobs(t.Context(), viewer)
		if got := fmt.Sprint(viewer.jobs.jobs.keys, " ", viewer.jobs.runs.total); got != want {
			t.Errorf("in the view of the job %q, team-b sees the jobs and number of runs %s, want %s", name, got, want)
		}
	}
	put("team-b/backup", 0)
	if texts := jobTexts(teamB); len(texts) != 0 {
		t.Errorf("after a successful run, team-b sees the warnings %q, want none", texts)
	}
}

func TestJobTableShowsRequestedPageOfJobsThatMatchSearch(t *testing.T) {
	s := &jobindex.Snapshot{Now: time.Date(2027, 1, 9, 12, 0, 0, 0, time.UTC)} // a Saturday
	for i := range 1200 {
		record, err := jobrecord.Parse(fmt.Appendf(nil, `{"every_ms":86400000,"runs":[{"begin":"2027-01-08T02:30:00Z",`+
			`"end":"2027-01-11T02:30:00Z","cron":"30 2 * * 1-5","tz":"UTC","host":"Host-%d","exit":%d}]}`, i%2, i/1199*3))
		summary, ok := jobrecord.Summarize(record)
		if !ok {
			t.Fatalf("Summarize returned ok = false for record %d, want true; the error from Parse is %v", i, err)
		}
		s.Jobs = append(s.Jobs, jobindex.Job{Name: fmt.Sprintf("a/%04d", i), Summary: &summary})
	}
	s.Jobs = append(s.Jobs, jobindex.Job{Name: "b/odd", Invalid: errors.New("no JSON")})
	for _, c := range []struct {
		request Request
		want    string
	}{
		{Request{}, "500 of 1201, from a/0000"},
		{Request{First: 500}, "500 of 1201, from a/0500"},
		{Request{First: 9000}, "201 of 1201, from a/1000"},
		{Request{Search: "host-1", First: 500}, "100 of 600, from a/1001"},
		{Request{Search: "A/ Failed"}, "1 of 1, from a/1199"},
		{Request{Search: "invalid"}, "1 of 1, from b/odd"},
		{Request{Order: "urgent", Rows: 100}, "100 of 1201, from b/odd"},
		{Request{Order: "urgent", Rows: 100, First: 100}, "100 of 1201, from a/0098"},
		{Request{JobState: "attention"}, "2 of 2, from a/1199"},
		{Request{JobState: "ok", Search: "host-1"}, "500 of 599, from a/0001"},
	} {
		var state jobsState
		state.setList(s, &c.request)
		page := state.jobs
		if got := fmt.Sprintf("%d of %d, from %s", len(page.keys), page.total, page.keys[0]); got != c.want {
			t.Errorf("the job table for the search %q from row %d shows the rows %q, want %q",
				c.request.Search, c.request.First, got, c.want)
		}
	}
	row := newJobRow(s.Jobs[1199], s.Now, periodCounts{})
	monday := time.Date(2027, 1, 11, 2, 30, 0, 0, time.UTC).UnixMilli()
	if want := "failed with exit code 3"; row.Problem != want {
		t.Errorf("the problem of the failed job is %q, want %q", row.Problem, want)
	}
	if row.NextDue != monday {
		t.Errorf("the failed job has NextDue = %d, want %d (Monday 02:30 UTC in Unix milliseconds)", row.NextDue, monday)
	}
	if want := "exit code 3"; row.Last.Result != want {
		t.Errorf("the result of the last run is %q, want %q", row.Last.Result, want)
	}
}

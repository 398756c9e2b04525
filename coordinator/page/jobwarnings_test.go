package page

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/internal/jobindex"
	"github.com/conch-lock/conch/coordinator/internal/warnings"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/jobrecord"
)

// TestJobWarnings checks that warnings name failed jobs, are limited in number, and neither name nor count hidden jobs.
func TestJobWarnings(t *testing.T) {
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
		for _, w := range s.Look(t.Context(), part) {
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
		t.Errorf("an unrestricted viewer sees %q", texts)
	}
	nothing := Among{Has: func(string) bool { return false }}
	teamB := &Part{
		Locks:     nothing,
		Elections: nothing,
		Sessions:  nothing,
		MaySeeJob: func(name string) bool { return strings.HasPrefix(name, "team-b/") },
	}
	const want = "job team-b/backup failed with exit code 3 (last run on h1): see conch once status team-b/backup"
	if texts := jobTexts(teamB); len(texts) != 1 || texts[0] != want {
		t.Errorf("team-b sees %q", texts)
	}
	put("team-b/backup", 0)
	if texts := jobTexts(teamB); len(texts) != 0 {
		t.Errorf("after a successful run, team-b sees %q", texts)
	}
}

func TestJobTable(t *testing.T) {
	now := time.Date(2027, 1, 9, 12, 0, 0, 0, time.UTC) // a Saturday
	job := func(name, run string) jobindex.Job {
		record, err := jobrecord.Parse([]byte(`{"every_ms":86400000,"runs":[{` + run + `,"ended":"2027-01-08T03:00:00Z"}]}`))
		summary, ok := jobrecord.Summarize(record)
		if err != nil || !ok {
			t.Fatal(name, err)
		}
		return jobindex.Job{Name: name, Summary: &summary}
	}
	const weekdays = `"begin":"2027-01-08T02:30:00Z","end":"2027-01-11T02:30:00Z","cron":"30 2 * * 1-5","tz":"UTC","grace_ms":600000`
	s := &jobindex.Snapshot{Now: now, Jobs: []jobindex.Job{job("a/report", weekdays+`,"exit":0`), job("b/dump", weekdays+`,"exit":3`)}}
	monday := time.Date(2027, 1, 11, 2, 30, 0, 0, time.UTC).UnixMilli()
	teamA := &Part{MaySeeJob: func(name string) bool { return strings.HasPrefix(name, "a/") }}
	healthy, failed := jobRow{NextDue: monday}, jobRow{Problem: "failed with exit code 3", NextDue: monday}
	for _, c := range []struct {
		request Request
		want    []any
	}{
		{Request{}, []any{healthy, failed}},
		{Request{Name: "b/dump"}, []any{failed}},
		{Request{visiblePart: teamA}, []any{healthy}},
		{Request{Name: "b/dump", visiblePart: teamA}, nil},
	} {
		if got := jobTable(s, &c.request); !slices.Equal(got.rows, c.want) || got.total != len(c.want) {
			t.Errorf("%+v shows %+v, want %+v", c.request, got, c.want)
		}
	}
}

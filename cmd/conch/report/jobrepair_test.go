package report

import (
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk/once"
)

func TestJobStatusEndsWithRepairSteps(t *testing.T) {
	begin := time.Date(2026, 3, 14, 0, 0, 0, 0, time.UTC)
	daily, err := once.ParseCron("@daily", time.UTC)
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name           string
		change         func(*Job)
		want, unwanted string
	}{
		{"failed", func(*Job) {}, "last failure: exit code 3 on web1", "retry"},
		{"log", func(*Job) {}, "journalctl --unit conch-cron --since '2026-03-14 00:00:00 UTC'", "--cell"},
		{"lost", func(j *Job) { j.Last().Exit, j.Last().Ended = nil, nil }, "last failure: lost on web1", "in progress"},
		{"kept stderr", func(j *Job) { j.Last().Stderr = "full" }, "conch jobs run backup\n", "--keep-"},
		{"no flag", func(*Job) {}, "log on web1; add --keep-output", "wrote"},
		{"empty stderr", func(j *Job) { j.Last().Keeps = "stderr" }, "wrote nothing to standard error", "--keep-stderr"},
		{"empty output", func(j *Job) { j.Last().Keeps = "output" }, "wrote no output", "journalctl"},
		{"dead machine", func(j *Job) { j.Last().Keeps, j.Last().Exit, j.Last().Ended = "output", nil, nil }, "log on web1", "--keep-"},
		{"no expression", func(j *Job) { j.Last().Cron = "" }, "conch once run backup -- CMD", "crontab"},
		{"quoting and cell", func(j *Job) { j.Name, j.Cell = "a;b", "team" }, "conch jobs run --cell team 'a;b'", " a;b"},
		{"no shell comment", func(*Job) {}, "conch jobs run backup\n", "#"},
		{"leading dash", func(j *Job) { j.Name = "-x" }, "conch jobs run -- -x", "-- CMD"},
		{"never run", func(j *Job) {
			j.Record = once.Record{}
			jobrecord.Declare(&j.Record, daily, begin.AddDate(0, 0, -3))
		}, "conch jobs run backup", "-- CMD"},
		{"attempts left", func(j *Job) { j.Last().MaxAttempts = 3 }, "attempt 1 of 3", "in progress"},
		{"healthy", func(j *Job) { j.Last().Exit = new(0) }, "succeeded", "conch"},
		{"late", func(j *Job) { j.Last().Exit, j.Now = new(0), begin.Add(30*time.Hour) }, "conch jobs run backup", "failure"},
		{"missed", func(j *Job) {
			j.Last().Exit, j.Last().Cron, j.Now = new(0), "", begin.Add(72*time.Hour)
		}, "conch once run backup -- CMD", "late"},
		{"overrun", func(j *Job) {
			j.Last().Exit, j.Last().Ended, j.Last().Token, j.Running, j.Now = nil, nil, 7, true, begin.Add(30*time.Hour)
		}, "conch locks break backup --token 7", "jobs run"},
		{"rejected crontab", func(j *Job) {
			j.Last().Exit = new(0)
			jobrecord.NoteRejectedCrontab(&j.Record, "web2", j.Now)
		}, "on that host:\n  conch cron --check FILE", "jobs run"},
		{"long pause", func(j *Job) {
			j.Last().Exit = new(0)
			jobrecord.StartPause(&j.Record, j.Now, 0, "ann", "")
			j.Now = begin.AddDate(0, 0, 8)
		}, "conch jobs resume backup", "jobs run"},
		{"first attempt", func(j *Job) {
			for attempt, text := range []string{"disk full", "second", "PID file"} {
				run := *j.Last()
				run.Attempt, run.Exit, run.Stderr = attempt+1, new(28-attempt), ""
				j.Put(daily, run)
				jobrecord.KeepStderr(&j.Record, run.Token, text)
			}
		}, "| disk full", "second"},
		{"requested", func(j *Job) { j.Last().Trigger = "request" }, "exit code 3, requested", "retry"},
		{"running again", func(j *Job) {
			next := *j.Last()
			next.Host, next.Exit, next.Ended = "web2", nil, nil
			j.Runs, j.Running = append(j.Runs, next), true
		}, "in progress on web2", "jobs run"},
	} {
		j := Job{
			Name: "backup", Now: begin.Add(time.Hour),
			EveryMillis: (24 * time.Hour).Milliseconds(),
			Runs: []once.Run{{
				Begin: begin, End: begin.Add(24 * time.Hour), Cron: "@daily", Zone: "UTC",
				Attempt: 1, Host: "web1", Started: begin, Ended: &begin, Exit: new(3),
			}},
		}
		tt.change(&j)
		var out strings.Builder
		if err := New(&out, false).Job(j); err != nil {
			t.Fatal(err)
		}
		if got := out.String(); !strings.Contains(got, tt.want) || strings.Contains(got, tt.unwanted) {
			t.Errorf("%s: the status is\n%s\nwant %q and no %q", tt.name, got, tt.want, tt.unwanted)
		}
	}
}

package metrics

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/internal/jobindex"
	"github.com/conch-lock/conch/internal/jobrecord"
)

func TestJobsBeyondFirstThousandExportOnlyAlertSeries(t *testing.T) {
	now := time.Date(2027, 1, 9, 12, 0, 0, 0, time.UTC)
	job := func(name string, nextDue time.Duration, exit int) jobindex.Job {
		run := jobrecord.Run{Period: jobrecord.Period{End: now.Add(nextDue)}, Exit: &exit, GraceMillis: 60_000}
		r := jobrecord.Record{EveryMillis: 3_600_000, Runs: []jobrecord.Run{run}}
		if name == "z/paused" {
			jobrecord.StartPause(&r, now, 0, "ann", "")
		}
		summary, _ := jobrecord.Summarize(r)
		return jobindex.Job{Name: name, Summary: &summary}
	}
	s := &jobindex.Snapshot{Now: now, Truncated: true}
	for i := range maxDetailedJobs {
		s.Jobs = append(s.Jobs, job(fmt.Sprint("a/", i), time.Hour, 0))
	}
	s.Jobs = append(s.Jobs, job("z/healthy", time.Hour, 0), job("z/failed", time.Hour, 3), job("z/late", -10*time.Minute, 0),
		job("z/missed", -2*time.Hour, 0), job("z/paused", time.Hour, 0), jobindex.Job{Name: "z/invalid", Invalid: errors.New("no JSON")})
	detailed := 0
	var got []string
	putJobs(func(name string, v float64, labels ...string) {
		if len(labels) > 0 && strings.HasPrefix(labels[0], "a/") {
			detailed++
			return
		}
		got = append(got, fmt.Sprintf("%s%v %.0f", name, labels, v))
	}, s)
	want := []string{
		"conch_job_monitoring_incomplete[] 1", "conch_job_last_run_failed[z/failed] 1", "conch_job_late[z/late] 1",
		"conch_job_late[z/missed] 1", "conch_job_period_seconds[z/missed] 3600",
		fmt.Sprint("conch_job_next_period_timestamp_seconds[z/missed] ", now.Add(-2*time.Hour).Unix()),
		"conch_job_paused[z/paused] 1", "conch_job_record_invalid[z/invalid] 1",
	}
	if !slices.Equal(got, want) {
		t.Errorf("apart from those of the first %d jobs, the series are %q, want %q", maxDetailedJobs, got, want)
	}
	if detailed != 8*maxDetailedJobs {
		t.Errorf("the first %d jobs have %d series, want %d", maxDetailedJobs, detailed, 8*maxDetailedJobs)
	}
}

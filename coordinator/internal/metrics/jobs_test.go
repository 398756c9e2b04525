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
		run := jobrecord.Run{End: now.Add(nextDue), Exit: &exit, GraceMillis: 60_000}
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
		"conch_job_monitoring_incomplete[] 1", "conch_job_state[z/failed failed] 1", "conch_job_last_run_failed[z/failed] 1",
		"conch_job_state[z/late late] 1", "conch_job_late[z/late] 1",
		"conch_job_state[z/missed late] 1", "conch_job_late[z/missed] 1", "conch_job_period_seconds[z/missed] 3600",
		fmt.Sprint("conch_job_next_period_timestamp_seconds[z/missed] ", now.Add(-2*time.Hour).Unix()),
		"conch_job_state[z/paused paused] 1", "conch_job_paused[z/paused] 1",
		"conch_job_state[z/invalid invalid] 1", "conch_job_record_invalid[z/invalid] 1",
	}
	if !slices.Equal(got, want) {
		t.Errorf("apart from those of the first %d jobs, the series are %q, want %q", maxDetailedJobs, got, want)
	}
	if detailed != 9*maxDetailedJobs {
		t.Errorf("the first %d jobs have %d series, want %d", maxDetailedJobs, detailed, 9*maxDetailedJobs)
	}
}

func TestJobInLongRunExportsItsTimesAndItsEarlierFailure(t *testing.T) {
	r, err := jobrecord.Parse([]byte(`{"every_ms":60000,"at_ms":0,"runs":[
		{"end":"1970-01-01T00:01:00Z","started":"1970-01-01T00:00:00Z","ended":"1970-01-01T00:00:05Z","exit":0},
		{"end":"1970-01-01T00:02:00Z","started":"1970-01-01T00:01:00Z","cause":"time_limit","duration_ms":7000},
		{"end":"1970-01-01T00:03:00Z","started":"1970-01-01T00:02:00Z"}],
		"skipped":{"cron":"@daily","due":"1970-01-01T00:02:10Z","until":"1970-01-02T00:00:00Z"},
		"rejected":{"until":"1970-01-02T00:00:00Z"},"listed":"1970-01-01T00:00:00Z"}`))
	if err != nil {
		t.Fatal(err)
	}
	summary, _ := jobrecord.Summarize(r)
	summary.Coverage = jobrecord.Coverage{IsEmpty: true, Disagrees: true}
	for isDetailed, want := range map[bool]map[string]float64{
		true: {"last_success_timestamp_seconds": 5, "last_run_duration_seconds": 7, "running_seconds": 70, "failed_runs": 1},
		false: {
			"last_run_failed": 1, "running_seconds": 70, "period_seconds": 60, "skipped": 1, "crontab_rejected": 1,
			"without_replica": 1, "replicas_disagree": 1,
		},
	} {
		got := map[string]float64{}
		put := func(name string, v float64, _ ...string) { got[name] = v }
		putJob(put, jobindex.Job{Summary: &summary, Running: true}, time.Unix(190, 0), isDetailed)
		for name, value := range want {
			if got["conch_job_"+name] != value {
				t.Errorf("with isDetailed = %t, conch_job_%s is %v, want %v", isDetailed, name, got["conch_job_"+name], value)
			}
		}
	}
}

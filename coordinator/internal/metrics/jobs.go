package metrics

import (
	"context"
	"time"
	"unicode/utf8"

	"github.com/conch-lock/conch/coordinator/internal/jobindex"
	"github.com/conch-lock/conch/internal/jobrecord"
)

const (
	// maxDetailedJobs is how many jobs have all metrics. Each further job has only the series that can fire an alert.
	maxDetailedJobs = 1000
	// jobParseTime limits the time that a scrape spends on changed job records. By default, Prometheus waits for 10 s.
	jobParseTime = 5 * time.Second
)

// collectJobs exports the metrics of conch once jobs.
func (c *Cell) collectJobs(put putFunc) {
	putJobs(put, c.Jobs.Read(context.Background(), jobindex.Query{ParseTime: jobParseTime}))
}

func putJobs(put putFunc, s *jobindex.Snapshot) {
	put("conch_job_monitoring_incomplete", oneIf(s.IsIncomplete()))
	valid := 0
	for _, j := range s.Jobs {
		if !utf8.ValidString(j.Name) { // Prometheus accepts only UTF-8 in labels. No client can run a job with such a name.
			continue
		}
		if state := j.State(s.Now); state < jobrecord.StateRunning {
			put("conch_job_state", 1, j.Name, state.String())
		}
		if j.Invalid != nil {
			put("conch_job_record_invalid", 1, j.Name)
			continue
		}
		valid++
		putJob(put, j, s.Now, valid <= maxDetailedJobs)
	}
}

func putJob(put putFunc, j jobindex.Job, now time.Time, isDetailed bool) {
	putFlag := func(name string, isSet bool) {
		if isDetailed || isSet {
			put(name, oneIf(isSet), j.Name)
		}
	}
	putFlag("conch_job_late", j.IsLate(now))
	putFlag("conch_job_paused", j.Paused(now))
	putFlag("conch_job_last_run_failed", j.IsFailing(j.Running))
	if !j.SkippedDue(now).IsZero() {
		put("conch_job_skipped", 1, j.Name)
	}
	if j.HasRejectedCrontab(now) {
		put("conch_job_crontab_rejected", 1, j.Name)
	}
	if j.LacksReplica(now) {
		put("conch_job_without_replica", 1, j.Name)
	}
	if j.LacksStandby(now) {
		put("conch_job_without_standby", 1, j.Name)
	}
	if j.Coverage.Disagrees {
		put("conch_job_replicas_disagree", 1, j.Name)
	}
	var runningFor time.Duration
	if j.Running {
		runningFor = max(0, now.Sub(j.Last().Started))
	}
	isOverlong := runningFor > j.Every
	if isDetailed || isOverlong {
		put("conch_job_running_seconds", runningFor.Seconds(), j.Name)
	}
	if isDetailed || isOverlong || now.After(j.NextPeriod.Add(j.Every)) { // ConchJobRunsTooLong and ConchJobMissed need these series.
		put("conch_job_period_seconds", j.Every.Seconds(), j.Name)
		put("conch_job_next_period_timestamp_seconds", unixSeconds(j.NextPeriod), j.Name)
	}
	if isDetailed {
		putJobHistory(put, j)
	}
}

// putJobHistory exports the series that no shipped alert needs.
func putJobHistory(put putFunc, j jobindex.Job) {
	if last := j.Last(); last != nil {
		put("conch_job_last_run_timestamp_seconds", unixSeconds(last.Started), j.Name)
	}
	if !j.LastSuccess.IsZero() {
		put("conch_job_last_success_timestamp_seconds", unixSeconds(j.LastSuccess), j.Name)
	}
	if j.LastDuration != nil {
		put("conch_job_last_run_duration_seconds", j.LastDuration.Seconds(), j.Name)
	}
	put("conch_job_failed_runs", float64(j.FailedRuns(j.Running)), j.Name)
	put("conch_job_missed_periods", float64(j.MissedPeriods), j.Name)
}

func unixSeconds(t time.Time) float64 { return float64(t.UnixMilli()) / 1000 }

package metrics

import (
	"context"
	"time"
	"unicode/utf8"
)

// maxJobs is how many jobs have metrics.
const maxJobs = 1000

// collectJobs exports the metrics of conch once jobs.
func (c *Cell) collectJobs(put putFunc) {
	s := c.Jobs.Refresh(context.Background(), 0)
	for _, j := range s.Jobs[:min(len(s.Jobs), maxJobs)] {
		if !utf8.ValidString(j.Name) { // Prometheus accepts only UTF-8 in labels.
			continue
		}
		put("conch_job_period_seconds", float64(j.EveryMillis)/1000, j.Name)
		put("conch_job_next_period_timestamp_seconds", unixSeconds(j.NextPeriod), j.Name)
		put("conch_job_late", oneIf(j.IsLate(s.Now)), j.Name)
		put("conch_job_paused", oneIf(j.Paused(s.Now)), j.Name)
		put("conch_job_last_run_timestamp_seconds", unixSeconds(j.Last().Started), j.Name)
		put("conch_job_last_run_failed", oneIf(j.LastRunFailed(j.Running)), j.Name)
		put("conch_job_failed_runs", float64(j.FailedRuns(j.Running)), j.Name)
		put("conch_job_missed_periods", float64(j.MissedPeriods), j.Name)
	}
}

func unixSeconds(t time.Time) float64 { return float64(t.UnixMilli()) / 1000 }

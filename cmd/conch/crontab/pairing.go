package crontab

import (
	"slices"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
)

// This file decides of which vanished jobs a new name may be an edit. A line whose name remains takes no part.

// newJob is a line that no holder has declared.
type newJob struct {
	*Job
	found   Snapshot // empty unless conch cron --run has left a record
	line    jobrecord.Line
	matches []*vanishedJob
	// pausedBy is the vanished job whose pause the new job takes, or nil.
	pausedBy *vanishedJob
}

// pair sets the matches and the pause of each new job. cluster is the time on the cluster's clock.
func pair(jobs []*newJob, vanished []*vanishedJob, cluster time.Time) {
	matchBy(jobs, vanished, func(l jobrecord.Line) string { return l.Command + " " + l.Program })
	matchBy(jobs, vanished, func(l jobrecord.Line) string { return l.Command }) // The name of a line with a twin depends on its schedule.
	matchBy(jobs, vanished, func(l jobrecord.Line) string { return l.Program })
	for _, old := range vanished {
		if jobrecord.LineOf(&old.Record) == (jobrecord.Line{}) { // Its line is unknown.
			for _, job := range jobs {
				job.matches, old.matches = append(job.matches, old), old.matches+1
			}
		}
	}
	unmatched := map[string][]*newJob{} // by schedule
	for _, job := range jobs {
		for _, old := range job.matches {
			job.takePause(old, cluster)
		}
		if job.matches == nil {
			unmatched[job.Schedule.Cron()] = append(unmatched[job.Schedule.Cron()], job)
		}
	}
	for _, old := range vanished {
		if summary, _ := jobrecord.Summarize(old.Record); old.matches == 0 && len(unmatched[summary.Cron]) == 1 {
			unmatched[summary.Cron][0].takePause(old, cluster)
		}
	}
}

// matchBy matches the new and the vanished jobs that have the same key, and no match yet.
func matchBy(jobs []*newJob, vanished []*vanishedJob, keyOf func(jobrecord.Line) string) {
	byKey := map[string][]*vanishedJob{}
	for _, old := range vanished {
		if old.matches == 0 {
			key := keyOf(jobrecord.LineOf(&old.Record))
			byKey[key] = append(byKey[key], old)
		}
	}
	for _, job := range jobs {
		if job.matches != nil {
			continue
		}
		job.matches = slices.Clone(byKey[keyOf(job.line)])
		for _, old := range job.matches {
			old.matches++
		}
	}
}

// takePause takes the pause of a vanished job, unless the job has none, or the new job already has one that ends later.
func (j *newJob) takePause(old *vanishedJob, cluster time.Time) {
	if old.Record.Paused(cluster) && (j.pausedBy == nil || old.Record.Pause.Until.After(j.pausedBy.Record.Pause.Until)) {
		j.pausedBy = old
	}
}

func (j *newJob) isUniquePair() bool { return len(j.matches) == 1 && j.matches[0].matches == 1 }

// succession returns what the new job waits for. If a match was itself still waiting, the new job takes its place.
func (j *newJob) succession() (s jobrecord.Succession) {
	var ended []string
	for _, old := range j.matches {
		s.WaitsFor = append(s.WaitsFor, jobrecord.SuccessionOf(&old.Record).WaitsFor...)
		if last := old.Record.Last(); last != nil && last.Ended == nil {
			s.WaitsFor = append(s.WaitsFor, old.name)
		} else {
			ended = append(ended, old.name)
		}
	}
	// The first sweep removes the jobs without a run in progress, so those can be left out.
	s.WaitsFor = slices.Concat(s.WaitsFor, ended)
	s.WaitsFor = s.WaitsFor[:min(len(s.WaitsFor), jobrecord.MaxAwaitedJobs)]
	if j.isUniquePair() {
		s.TakesOver = j.matches[0].name
		if earlier := jobrecord.SuccessionOf(&j.matches[0].Record).TakesOver; earlier != "" {
			s.TakesOver = earlier
		}
	}
	return s
}

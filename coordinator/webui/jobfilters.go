package webui

import (
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/coordinator/internal/jobindex"
	"github.com/conch-lock/conch/internal/jobrecord"
)

// jobFilterNames lists the filters of the Jobs view, in the order of the result of matchJobFilters.
var jobFilterNames = [...]string{"failed", "late", "invalid", "attention", "paused", "running", "new", "ok"}

// matchJobFilters reports which filters list a job. A job has one state, but can be under several filters. For example, a paused failure
// is also under "failed".
func matchJobFilters(j *jobindex.Job, state jobrecord.State, now time.Time) [len(jobFilterNames)]bool {
	isValid := state != jobrecord.StateInvalid
	return [...]bool{
		isValid && j.IsFailing(j.Running),
		isValid && j.IsOverdue(now),
		!isValid,
		needsAttention(j, state, now),
		isValid && j.Paused(now),
		j.Running,
		isValid && j.Last() == nil,
		state == jobrecord.StateOK,
	}
}

// needsAttention reports whether a job alerts, or fails conch jobs ls --check, as a paused or retrying failure does.
func needsAttention(j *jobindex.Job, state jobrecord.State, now time.Time) bool {
	return state.Alerts() || j.Problem(now) != ""
}

// selectJobs returns the jobs that match a request's search and filter, and the counts for jobsState. The order ByUrgent is that of the
// states. The running, new and healthy jobs stay together in name order, so that a row does not move whenever its job runs.
func selectJobs(s *jobindex.Snapshot, q *Request) ([]*jobindex.Job, map[string]int) {
	words, wanted := strings.Fields(q.search()), slices.Index(jobFilterNames[:], q.JobState)
	var lastRank jobrecord.State
	if q.key().Order == ByUrgent {
		lastRank = jobrecord.StateRunning
	}
	byRank, byFilters := make([][]*jobindex.Job, lastRank+1), map[[len(jobFilterNames)]bool]int{}
	for i := range s.Jobs {
		j := &s.Jobs[i]
		state := j.State(s.Now)
		if len(words) > 0 && !jobMatches(j, state, s.Now, words) {
			continue
		}
		filters := matchJobFilters(j, state, s.Now)
		byFilters[filters]++
		if rank := min(state, lastRank); wanted < 0 || filters[wanted] {
			byRank[rank] = append(byRank[rank], j)
		}
	}
	counts := map[string]int{}
	for filters, n := range byFilters {
		counts["all"] += n
		for i, name := range jobFilterNames {
			if filters[i] {
				counts[name] += n
			}
		}
	}
	return slices.Concat(byRank...), counts
}

// jobMatches reports whether each word occurs in the job's name, its file and line, its state, its problem or its last host. The words are
// in lower case.
func jobMatches(j *jobindex.Job, state jobrecord.State, now time.Time, words []string) bool {
	stateWord := state.String()
	if state == jobrecord.StateNew {
		stateWord = "never run" // as in files/jobmarks.js
	}
	text := j.Name + " " + stateWord + " " + j.Problem(now)
	if j.Invalid == nil {
		text += " " + j.Coverage.Position
	}
	if j.Invalid == nil && j.Last() != nil {
		text += " " + j.Last().Host
	}
	text = strings.ToLower(text)
	return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(text, word) })
}

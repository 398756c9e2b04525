package jobrecord

import (
	"strings"
	"time"
)

// maxOutcomes is how many periods [Summary.RecentOutcomes] covers.
const maxOutcomes = 20

// The letters of [Summary.RecentOutcomes].
const (
	outcomeSucceeded = "s"
	outcomeRepaired  = "a" // succeeded after a failed attempt
	outcomeFailed    = "f" // failed or lost
	outcomeEnded     = "e" // ended with an unknown result
	outcomeRunning   = "r"
	outcomeMissed    = "m"
	outcomePaused    = "p"
)

// outcome returns the letter of a run. A run without a recorded end counts as lost.
func (r *Run) outcome() string {
	switch result := r.Result(false); {
	case IsFailure(result):
		return outcomeFailed
	case result == ResultEnded:
		return outcomeEnded
	case r.replaced != nil:
		return outcomeRepaired
	}
	return outcomeSucceeded
}

// repeatOutcome accepts any count, because any client can write a record.
func repeatOutcome(outcome string, count int) string {
	return strings.Repeat(outcome, min(max(count, 0), maxOutcomes))
}

// recordedOutcomes returns the outcomes of the latest periods up to the last run.
func (r *Record) recordedOutcomes() string {
	outcomes := make([]byte, 0, maxOutcomes)
	for _, run := range r.Runs[max(0, len(r.Runs)-maxOutcomes):] {
		outcomes = append(outcomes, repeatOutcome(outcomeMissed, run.Missed)+repeatOutcome(outcomePaused, run.Paused)+run.outcome()...)
	}
	return string(outcomes[max(0, len(outcomes)-maxOutcomes):])
}

// RecentOutcomes returns a letter for each of the job's latest periods, oldest first. running says that the last run still holds its
// lock, overdue is the result of [Summary.CountOverdue], and paused that of [Summary.CountPaused].
func (s *Summary) RecentOutcomes(running bool, overdue, paused int) string {
	outcomes := s.outcomes
	if running && IsUnexplained(s.Last()) {
		outcomes = outcomes[:len(outcomes)-1] + outcomeRunning
	}
	if s.Pause != nil {
		outcomes += repeatOutcome(outcomeMissed, s.Pause.Missed) + repeatOutcome(outcomePaused, paused)
	}
	outcomes += repeatOutcome(outcomeMissed, overdue)
	return outcomes[max(0, len(outcomes)-maxOutcomes):]
}

// CountOverdue returns the count of [Record.Missed] for the summarized record: the missed periods that MissedPeriods does not include yet.
// It may evaluate a cron expression a thousand times.
func (s *Summary) CountOverdue(now time.Time) int {
	r := s.Record
	r.declared = s.declaration
	_, n := r.Missed(now)
	return n
}

// CountPaused returns how many due times since the last run have fallen into a pause. It may evaluate a cron expression a thousand
// times.
func (s *Summary) CountPaused(now time.Time) int {
	if s.Pause == nil {
		return 0
	}
	return s.Pause.skippedEarlier + s.countInLatestPause(now)
}

func (s *Summary) countInLatestPause(now time.Time) int {
	from, to := later(s.Pause.From, s.DeclaredSince), now
	if !s.Paused(now) {
		to = s.Pause.Until.Add(-time.Nanosecond)
	}
	last := s.Last()
	if last != nil {
		from = later(from, last.End)
	}
	if schedule, ok := s.recordedCron(&Run{Cron: s.Cron, Zone: s.Zone}); ok {
		if schedule.firstDue(from).After(to) {
			return 0
		}
		return schedule.Between(from, to) + 1
	}
	if last == nil || s.Every <= 0 || to.Before(from) {
		return 0
	}
	// The due times follow the end of the last run's period at equal distances.
	return int(to.Sub(last.End)/s.Every) + 1 - int((from.Sub(last.End)+s.Every-1)/s.Every)
}

// IsOverdue reports whether [Summary.Problem] says that the job is late or has missed a period.
func (s *Summary) IsOverdue(now time.Time) bool { return s.describeAbsence(now) != "" }

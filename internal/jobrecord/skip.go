package jobrecord

import (
	"slices"
	"time"
)

// skip is a due time of a cron schedule that got no run, because it followed a run of another schedule too closely.
type skip struct {
	cronID
	Due time.Time `json:"due"`
	// Until is the end of the grace time of the schedule's next due time. A schedule that is still in use has had a run or another skip
	// by then.
	Until time.Time `json:"until"`

	Unknown unknownFields `json:",embed"`
}

// cronID identifies a cron schedule.
type cronID struct {
	Cron string `json:"cron"`
	Zone string `json:"tz"`
}

func (s Schedule) cronID() cronID { return cronID{s.Cron(), s.zone().String()} }
func (r *Run) cronID() cronID     { return cronID{r.Cron, r.Zone} }

// findSkip returns the skip of the period that contains t, or nil if that period has a run, may get one, or overlaps a pause.
func (r *Record) findSkip(s Schedule, t time.Time) *skip {
	if s.cron == nil || r.Last() == nil {
		return nil
	}
	p := s.Period(t)
	if r.hasRunSince(p.Begin) || r.Paused(p.Begin) || r.isCronPeriodDue(s, p) {
		return nil
	}
	return &skip{cronID: s.cronID(), Due: p.Begin.UTC(), Until: p.End.Add(s.Grace).UTC()}
}

// findDeclaredSkip returns the skip of the first due time of the declared schedule s, or nil. That due time may be in the future.
func (r *Record) findDeclaredSkip(s Schedule) *skip {
	if r.Last() == nil {
		return nil
	}
	return r.findSkip(s, s.firstDue(later(r.declared.Since, r.Last().Started)))
}

// SkippedDue returns the due time that a call at t loses to a run of another schedule, or zero.
func SkippedDue(r *Record, s Schedule, t time.Time) time.Time {
	if found := r.findSkip(s, t); found != nil {
		return found.Due
	}
	return time.Time{}
}

// NoteSkip makes monitoring report the [SkippedDue] of a call at t, if there is one. It reports whether the record has changed.
func NoteSkip(r *Record, s Schedule, t time.Time) bool {
	found, old := r.findSkip(s, t), r.notes.Skipped
	if found == nil || (old != nil && old.Due.Equal(found.Due)) {
		return false
	}
	r.notes.Skipped = found
	return true
}

// ClearSkip ends the report of a skip, because an operator makes up for it with a manual run.
func ClearSkip(r *Record) { r.notes.Skipped = nil }

// keepDeclaredSkip notes the skip of the declared schedule if that skip precedes t, before a change of the record hides it.
func (r *Record) keepDeclaredSkip(t time.Time) {
	if s, _, ok := DeclaredSchedule(r); ok {
		if found := r.findDeclaredSkip(s); found != nil && found.Due.Before(t) {
			r.notes.Skipped = found
		}
	}
}

// isObsolete reports whether the due time or its schedule has had a run since, or the job runs without that schedule.
func (k *skip) isObsolete(r *Record) bool {
	return r.hasRunSince(k.Until) || slices.ContainsFunc(r.Runs, func(run Run) bool {
		return run.Begin.Equal(k.Due) || (run.cronID() == k.cronID && run.Started.After(k.Due))
	})
}

package jobrecord

import "time"

// maxDeclaredMissed limits the count of missed periods in a stored declaration, so that sums of counts cannot overflow.
const maxDeclaredMissed = 1 << 30

// maxBlockedDueTimes is how many due times of a new schedule can follow the last run so closely that they get no run.
const maxBlockedDueTimes = 8

// declaration is a cron schedule that conch cron has installed, and that no run has used yet. It decides nothing about who runs the job.
type declaration struct {
	Cron        string `json:"cron"`
	Zone        string `json:"tz"`
	GraceMillis int64  `json:"grace_ms"`
	// Since is when the schedule was installed. Earlier due times of the schedule need no run.
	Since time.Time `json:"since"`
	// Overdue is the first due time before Since that an earlier schedule left without a run, or zero. Missed counts such due times.
	Overdue time.Time `json:"overdue,omitzero"`
	Missed  int       `json:"missed,omitempty"`

	isCorrected bool // Since differs from the stored value, which was in the future

	Unknown unknownFields `json:",embed"`
}

// sanitizeDeclaration returns a stored declaration without the values that no client writes, or nil if its start is such a value.
func sanitizeDeclaration(d *declaration) *declaration {
	if d == nil || d.Since.Before(earliestTime) || d.Since.After(latestTime) {
		return nil
	}
	d.Missed = min(max(d.Missed, 0), maxDeclaredMissed)
	if d.Overdue.Before(earliestTime) || !d.Overdue.Before(d.Since) {
		d.Overdue, d.Missed = time.Time{}, 0
	}
	return d
}

// activeDeclaration returns the record's declaration, or nil if there is none or a run has ended it.
func (r *Record) activeDeclaration() *declaration {
	if last := r.Last(); r.declared == nil || (last != nil && !last.Begin.Before(r.declared.Since)) {
		return nil
	}
	return r.declared
}

// DeclaredSchedule returns the schedule that conch cron has installed, and since when. ok is false if a run has used that schedule since,
// or if the record has no declaration that this machine can evaluate.
func DeclaredSchedule(r *Record) (s Schedule, since time.Time, ok bool) {
	d := r.activeDeclaration()
	if d == nil {
		return Schedule{}, time.Time{}, false
	}
	s, ok = r.recordedCron(&Run{Cron: d.Cron, Zone: d.Zone, GraceMillis: d.GraceMillis})
	if ok && r.Last() != nil { // EveryMillis then belongs to the last run.
		s.Every = min(s.cron.ShortestGap(), MaxEvery)
	}
	return s, d.Since, ok
}

// IsJob reports whether the record describes a job, because the job has run or is declared.
func IsJob(r *Record) bool {
	if r.Last() != nil {
		return true
	}
	_, _, isDeclared := DeclaredSchedule(r)
	return isDeclared
}

// Declare records that the cron schedule s is installed for a job, and reports whether the record has changed. If s is the declared
// schedule or, without a declaration, the schedule of the last run, only the grace time can change. Due times from since on need a run, so
// since should be the current time or the due time that the caller is handling.
func Declare(r *Record, s Schedule, since time.Time) bool {
	d := declaration{Cron: s.Cron(), Zone: s.zone().String(), GraceMillis: s.Grace.Milliseconds(), Since: since.UTC().Round(0)}
	old, last := r.activeDeclaration(), r.Last()
	switch {
	case old == nil && last != nil && last.Cron == d.Cron && last.Zone == d.Zone && s.cron.Next(last.Begin).Equal(last.End):
		isChanged := last.GraceMillis != d.GraceMillis
		last.GraceMillis = d.GraceMillis
		return isChanged
	case old != nil && old.Cron == d.Cron && old.Zone == d.Zone:
		d.Since, d.Overdue, d.Missed, d.Unknown = old.Since, old.Overdue, old.Missed, old.Unknown
		r.declared = &d
		return d.GraceMillis != old.GraceMillis || old.isCorrected
	case old != nil:
		d.Since = later(d.Since, old.Since)
	case last != nil:
		d.Since = later(d.Since, last.Begin.Add(time.Millisecond))
	}
	r.keepDeclaredSkip(d.Since)
	d.Overdue, d.Missed = r.findOverdue(d.Since)
	r.declared = &d
	if last == nil {
		r.EveryMillis, r.AtMillis = s.Every.Milliseconds(), nil
	}
	return true
}

// findOverdue returns the first due time before t that has no run, and the number of such due times. A job without a grace time may be
// called at any time within its period, so it is overdue only after a whole period.
func (r *Record) findOverdue(t time.Time) (first time.Time, n int) {
	summary, ok := Summarize(*r)
	if !ok || !summary.NextPeriod.Before(t) {
		return time.Time{}, 0
	}
	gap, n := r.Missed(t)
	if !summary.LateAfter.IsZero() && gap.End.Before(t) { // The schedule's current period will get no run either.
		n++
	}
	if n == 0 {
		return time.Time{}, 0
	}
	return summary.NextPeriod.UTC(), n
}

// WasScheduled reports whether the record shows that the job was installed for a due time.
func WasScheduled(r *Record, due time.Time) bool {
	isDueIn := func(s Schedule) bool { return s.Period(due).Begin.Equal(due) }
	if s, since, ok := DeclaredSchedule(r); ok && (due.Equal(r.declared.Overdue) || (!due.Before(since) && isDueIn(s))) {
		return true
	}
	last := r.Last()
	if last == nil {
		return false
	}
	s, isCron := r.recordedCron(last)
	return last.End.Equal(due) || (isCron && isDueIn(s))
}

// firstDeclaredDue returns the first due time of the declared schedule s that needs a run, unless it overlaps a pause.
func (r *Record) firstDeclaredDue(s Schedule) time.Time {
	last := r.Last()
	if last == nil {
		return s.firstDue(r.declared.Since)
	}
	from := last.End
	if last.Started.Before(from) {
		from = last.Started
	}
	due := s.firstDue(later(r.declared.Since, from))
	for range maxBlockedDueTimes {
		if r.isCronPeriodDue(s, Period{Begin: due}) {
			break
		}
		due = s.cron.Next(due)
	}
	return due
}

// nextDeclaredDue returns the first due time of the declared schedule s that has no run and does not overlap the pause.
func (r *Record) nextDeclaredDue(s Schedule) time.Time {
	due := r.firstDeclaredDue(s)
	switch {
	case r.Pause == nil || !r.Pause.Until.After(due):
		return due
	case r.Pause.Until.After(latestTime):
		return r.Pause.Until
	}
	return s.firstDue(r.Pause.Until)
}

// isStillOverdue reports whether the job was overdue when its schedule was declared, and no run or pause has covered that due time since.
func (r *Record) isStillOverdue() bool {
	overdue := r.declared.Overdue
	return !overdue.IsZero() && !r.hasRunSince(overdue) && (r.Pause == nil || !r.Pause.Until.After(overdue))
}

// missedSinceDeclaration implements Missed for the declared schedule s.
func (r *Record) missedSinceDeclaration(s Schedule, now time.Time) (gap Period, n int) {
	begin := r.nextDeclaredDue(s)
	gap = Period{begin, begin}
	if now.After(begin) {
		gap.End, n = s.Period(now).Begin, s.Between(begin, now)
	}
	if r.isStillOverdue() {
		gap.Begin, n = r.declared.Overdue, n+r.declared.Missed
	}
	return gap, n
}

// declaredPeriodsWithoutRun counts the periods between the last run and the period that starts at begin. ok is false unless a declaration
// covers that period.
func (r *Record) declaredPeriodsWithoutRun(begin time.Time) (n int, ok bool) {
	s, since, ok := DeclaredSchedule(r)
	if !ok || begin.Before(since) {
		return 0, false
	}
	n = s.Between(r.firstDeclaredDue(s), begin)
	if !r.hasRunSince(r.declared.Overdue) {
		n += r.declared.Missed
	}
	if r.Pause != nil && r.Pause.From.Before(since) {
		n += r.Pause.Missed
	}
	return n, true
}

// restartDeclaration makes the declared schedule, if there is one, count from now on.
func (r *Record) restartDeclaration(now time.Time) {
	if d := r.activeDeclaration(); d != nil {
		r.declared = &declaration{Cron: d.Cron, Zone: d.Zone, GraceMillis: d.GraceMillis, Since: now.UTC(), Unknown: d.Unknown}
	}
}

// correctDeclaration moves a declaration that a wrong clock has put into the future, where it would hide every missed run.
func (r *Record) correctDeclaration(now time.Time) {
	if d := r.activeDeclaration(); d != nil && d.Since.Sub(now) > maxSkew {
		r.restartDeclaration(now)
		r.declared.isCorrected = true
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

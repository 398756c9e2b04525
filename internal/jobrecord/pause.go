package jobrecord

import (
	"cmp"
	"time"
)

// Pause is a time during which scheduled calls skip the job. A period that overlaps a pause does not count as missed.
type Pause struct {
	// From and Until are on the cluster's clock. See [Pause.Indefinite] for a pause without an end.
	From, Until time.Time
	User        string // the operator who paused the job
	Reason      string
	// Missed is the number of periods without a run between the last run and From.
	Missed int

	skippedEarlier int // the due times since the last run that earlier pauses have skipped
	unknown        unknownFields
}

// endOfTime is the Until of an indefinite pause.
var endOfTime = time.Date(9999, time.January, 1, 0, 0, 0, 0, time.UTC)

// Indefinite reports whether the pause lasts until an operator resumes the job. It returns false if p is nil.
func (p *Pause) Indefinite() bool { return p != nil && !p.Until.Before(endOfTime) }

// Paused reports whether the job is paused at the given time on the cluster's clock.
func (r *Record) Paused(now time.Time) bool { return r.Pause != nil && now.Before(r.Pause.Until) }

// StartPause pauses a job from now on, for the duration d or, if d is 0, indefinitely. It replaces the end of an active pause.
func StartPause(r *Record, now time.Time, d time.Duration, user, reason string) {
	p := Pause{From: now.UTC(), Until: endOfTime, User: TruncateText(user), Reason: reason}
	if d > 0 {
		p.Until = p.From.Add(d)
	}
	r.keepOverdue(now)
	r.keepDeclaredSkip(now)
	_, p.Missed = r.Missed(now)
	if r.Pause != nil {
		p.Missed += r.Pause.Missed
	}
	if r.Paused(now) {
		p.From, p.skippedEarlier, p.unknown = r.Pause.From, r.Pause.skippedEarlier, r.Pause.unknown
	} else if s, ok := Summarize(*r); ok {
		p.skippedEarlier = s.CountPaused(now)
	}
	r.Pause = &p
}

// EndPause resumes a paused job. running says that the last run still holds its lock; otherwise that run gets no retry. The record keeps
// the ended pause until the next run, which needs it to count missed periods.
func EndPause(r *Record, now time.Time, running bool) {
	last := r.Last()
	if last != nil && last.failed(running) {
		last.Done = true
	}
	if last == nil || now.Before(last.End) { // The pause has covered no period without a run.
		r.restartDeclaration(now) // Without the pause, the declared due times that it has covered would count as missed.
		r.Pause = nil
		return
	}
	p := *r.Pause
	p.Until = now.UTC()
	r.Pause = &p
}

// isFinal reports whether no attempt may follow a run, whatever its result. pause is the record's pause, or nil. A pause drops the retries
// of a run that has ended before the pause's end, or whose end is unknown, and they stay dropped after a pause has expired.
func (r *Run) isFinal(pause *Pause) bool {
	return r.Done || (pause != nil && cmp.Or(ScheduledEnd(r), r.endOrStart()).Before(pause.Until))
}

// newRun returns the first run of period p, after the given number of periods without a run. It divides those periods into missed
// and paused periods.
func (r *Record) newRun(s Schedule, p Period, withoutRun int) Run {
	run := Run{Period: p, Attempt: 1, Missed: withoutRun}
	if r.Pause == nil {
		return run
	}
	afterPause := int(max(0, p.Begin.Sub(r.Pause.Until)/s.Every))
	if !s.Floating {
		afterPause = s.Between(r.Pause.Until, p.Begin)
	}
	run.Missed = min(withoutRun, r.Pause.Missed+afterPause)
	run.Paused = withoutRun - run.Missed
	return run
}

// storedRun is an element of the stored list of runs: a run, or a pause entry.
type storedRun struct {
	Run
	Reason       string         `json:"reason,omitempty"`
	Replaced     *storedFailure `json:"replaced,omitempty"`
	First        *storedFailure `json:"first,omitempty"`
	ScheduledEnd time.Time      `json:"scheduled_end,omitzero"`
	Earlier      []storedRun    `json:"earlier,omitempty"`
	Unknown      unknownFields  `json:",embed"`
}

// isPause reports whether the element is a pause entry, whose period is empty.
func (s *storedRun) isPause() bool { return !s.End.IsZero() && s.Begin.Equal(s.End) }

// pauseEntry encodes a pause in its stored form, as a last run with an empty period. The previous release reads and writes the same form.
func pauseEntry(p *Pause, last *Run) storedRun {
	end, exit := p.Until, 0
	if last != nil && !end.After(last.Begin) { // The entries are in the order of their periods.
		end = last.Begin.Add(time.Millisecond)
	}
	return storedRun{
		Period:  Period{end, end},
		Missed:  p.Missed,
		Paused:  p.skippedEarlier,
		Host:    "(paused)",
		User:    p.User,
		Started: p.From,
		Ended:   &p.Until,
		Exit:    &exit,
		Reason:  p.Reason,
		Unknown: p.unknown,
	}
}

// setRuns separates the stored list into runs and the pause. A pause entry that is followed by a run is over. The old caller that
// recorded that run may have counted paused periods as missed, which setRuns corrects.
func (r *Record) setRuns(stored []storedRun) {
	for _, s := range stored {
		if s.isPause() {
			r.Pause = &Pause{From: s.Started, Until: s.End, User: s.User, Reason: s.Reason, Missed: s.Missed}
			r.Pause.skippedEarlier, r.Pause.unknown = max(0, s.Paused), s.Unknown
			if s.Ended != nil && s.Ended.After(s.End) { // Versions up to 1.8.0 store the end of a resumed pause only in Ended.
				r.Pause.Until = *s.Ended
			}
			continue
		}
		if p := r.Pause; p != nil {
			afterPause := min(s.Missed, int(max(0, s.Begin.Sub(p.Until)/r.every())))
			s.Missed, s.Paused, r.Pause = p.Missed+afterPause, s.Missed-afterPause, nil
		}
		s.replaced, s.first, s.scheduledEnd, s.unknown = s.Replaced.load(), s.First.load(), s.ScheduledEnd, s.Unknown
		s.loadEarlierRuns()
		if r.Runs == nil {
			r.Runs = make([]Run, 0, len(stored))
		}
		r.Runs = append(r.Runs, s.Run)
	}
}

// nextPeriodBegin returns the start of the first period that has no run and does not overlap the pause. The job must have a run.
func (r *Record) nextPeriodBegin() time.Time {
	end := r.Last().End
	if r.Pause == nil || !r.Pause.Until.After(end) {
		return end
	}
	paused := r.Pause.Until.Sub(end)
	if paused > maxRecordedEvery {
		return r.Pause.Until
	}
	if s, ok := r.recordedCron(r.Last()); ok {
		return s.firstDue(r.Pause.Until)
	}
	return end.Add((paused + r.every() - 1) / r.every() * r.every())
}

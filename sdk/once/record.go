package once

import (
	"encoding/json"
	"fmt"
	"time"
)

// MaxRuns is how many periods a Record remembers.
const MaxRuns = 50

// maxText bounds each text in a run.
const maxText = 256

// maxRecorded bounds the period of a record. That of a floating schedule can be longer than MaxEvery.
const maxRecorded = 100 * MaxEvery

// Key is the key of a job's record.
func Key(job string) string { return "once/" + job }

// Record is what the cell keeps of a job, in one key.
type Record struct {
	// EveryMillis is the length of a period in the schedule of the newest run.
	EveryMillis int64 `json:"every_ms"`
	// AtMillis is At of that schedule; nil: it is floating, or not known.
	AtMillis *int64 `json:"at_ms,omitempty"`
	// Runs has the newest run of each period, oldest first.
	Runs []Run `json:"runs"`
}

// Run is a run of the command.
type Run struct {
	Period
	// Missed counts the periods without a run between this one and the one before.
	Missed int `json:"missed"`
	// Attempt counts the runs for the period from 1.
	Attempt int `json:"attempt"`
	// Token is the fencing token under which it ran.
	Token uint64 `json:"token"`
	// Under is the lock or election that the token is of; empty: the lock with the name of
	// the job.
	Under   string     `json:"under,omitempty"`
	Host    string     `json:"host"`
	User    string     `json:"user"`
	Started time.Time  `json:"started"` // on the cell's clock
	Ended   *time.Time `json:"ended"`   // nil: it runs, or its machine or its lock was lost
	Exit    *int       `json:"exit"`    // the exit status; nil: it is not known
	// Called is when it started on the caller's clock, and MovedMillis how far the cell's clock had been corrected by
	// then. See Record.Correct.
	Called      time.Time `json:"called,omitzero"`
	MovedMillis int64     `json:"moved_ms,omitempty"`
	// Done: an earlier run for the period has succeeded. This one was started on purpose.
	Done bool `json:"done,omitempty"`
}

// At notes when it starts, on the caller's clock and on the cell's. If that is not known, the run is never corrected.
func (r *Run) At(called time.Time, cell Clock) {
	if cell.Now.IsZero() {
		r.Started = called.UTC().Round(0)
		return
	}
	r.Called, r.Started, r.MovedMillis = called.UTC().Round(0), cell.Now.UTC(), cell.Moved.Milliseconds()
}

// Succeeded reports whether it has ended with exit status 0.
func (r Run) Succeeded() bool { return r.Exit != nil && *r.Exit == 0 }

// Parse reads a record; no bytes are an empty one. It refuses what another program has written, so that no run replaces that.
func Parse(value []byte) (Record, error) {
	var r Record
	if len(value) == 0 {
		return r, nil
	}
	if err := json.Unmarshal(value, &r); err != nil {
		return Record{}, fmt.Errorf("it is not a record of runs: %w", err)
	}
	var fields map[string]json.RawMessage
	if r.EveryMillis == 0 && json.Unmarshal(value, &fields) == nil && len(r.Runs) == 0 {
		delete(fields, "runs")
		delete(fields, "every_ms")
		if len(fields) == 0 {
			return r, nil // an empty record, written out
		}
	}
	switch {
	case r.EveryMillis <= 0 || r.EveryMillis > maxRecorded.Milliseconds():
		return Record{}, fmt.Errorf("it is not a record of runs: every_ms is %d, and no length of a period", r.EveryMillis)
	case r.AtMillis != nil && (*r.AtMillis < 0 || *r.AtMillis >= (24*time.Hour).Milliseconds()):
		return Record{}, fmt.Errorf("it is not a record of runs: at_ms is %d, and no time of day", *r.AtMillis)
	}
	return r, nil
}

// Last is the newest run, nil without any.
func (r *Record) Last() *Run {
	if len(r.Runs) == 0 {
		return nil
	}
	return &r.Runs[len(r.Runs)-1]
}

// Next is the run that a call at t may start. ok is false when the period has its run.
func (r *Record) Next(s Schedule, t time.Time, retry bool) (run Run, ok bool) {
	if s.Floating {
		return r.nextFloating(s, t)
	}
	p, last := s.Period(t), r.Last()
	if last == nil {
		return Run{Period: p, Attempt: 1}, true
	}
	end := r.lastEnd(s)
	if end.Before(last.End) && !last.Started.Before(p.Begin) { // the schedule has changed since, and this period has seen the run
		end = last.End
	}
	switch {
	case !p.Begin.Before(end):
		return Run{Period: p, Attempt: 1, Missed: s.Between(end, p.Begin)}, true
	case retry && !last.Succeeded() && !last.Done && t.Before(last.End):
		return Run{Period: last.Period, Attempt: last.Attempt + 1, Missed: last.Missed}, true
	}
	return Run{}, false
}

// schedule is that of the newest run.
func (r *Record) schedule(zone *time.Location) Schedule {
	s := Schedule{Every: r.every(), Zone: zone, Floating: r.AtMillis == nil}
	if r.AtMillis != nil {
		s.At = time.Duration(*r.AtMillis) * time.Millisecond
	}
	return s
}

// extra is a run on purpose. It is for the period that t is in, and does not keep the next one from its run.
func (r *Record) extra(s Schedule, t time.Time) Run {
	if last := r.Last(); t.Before(last.End) {
		return Run{Period: last.Period, Attempt: last.Attempt + 1, Missed: last.Missed, Done: last.Done || last.Succeeded()}
	}
	if run, due := r.Next(s, t, false); due {
		return run
	}
	return Run{Period: s.Period(t), Attempt: 1}
}

// lastEnd is from when on a period may begin after the last run. If the schedule was changed,
// that is before the end of the last period, which would otherwise leave one out: a night when
// a nightly job is moved from 02:30 to 01:00.
func (r *Record) lastEnd(s Schedule) time.Time {
	last := r.Last()
	end := last.End
	switch {
	case s.Every < r.every():
		end = last.Begin.Add(s.Every)
	case s.Every != r.every() || r.AtMillis == nil:
	case *r.AtMillis != s.At.Milliseconds():
		end = last.Begin.Add(s.Every / 2) // machines with the old schedule start no second run
	case !s.Period(last.Begin).Begin.Equal(last.Begin) && r.steady(): // another time zone
		end = last.Begin.Add(s.Every/2 + 1)
	}
	if end.After(last.End) {
		return last.End
	}
	return end
}

// settled is for how many runs a change of the time zone begins no period early after another one. Machines that
// always have different zones would otherwise run a job more often than once in each period.
const settled = 7

// steady reports whether the last runs kept a whole period between them; summer time may take an hour of it.
func (r *Record) steady() bool {
	runs := r.Runs[max(0, len(r.Runs)-settled):]
	for i := range runs[:len(runs)-1] {
		if runs[i+1].Begin.Sub(runs[i].Begin) < r.every()-min(equal, r.every()/8) {
			return false
		}
	}
	return true
}

// nextFloating is Next for a floating schedule. A call within half of Every after the last run
// is for the same period. One that is early counts from when the next period would have begun,
// so that callers with different phases share one rhythm.
func (r *Record) nextFloating(s Schedule, t time.Time) (run Run, ok bool) {
	last := r.Last()
	if last == nil {
		return Run{Period: Period{t, t.Add(s.Every)}, Attempt: 1}, true
	}
	next := last.Begin.Add(s.Every)
	if t.Before(last.Begin.Add(s.Every / 2)) {
		return Run{}, false
	}
	begin := t
	if next.After(t) {
		begin = next
	}
	return Run{Period: Period{begin, begin.Add(s.Every)}, Attempt: 1, Missed: int(begin.Sub(next) / s.Every)}, true
}

func (r *Record) every() time.Duration { return time.Duration(r.EveryMillis) * time.Millisecond }

// Missed is the time in which periods have passed without a run since the last one, and
// how many; summer time may delay the count by an hour.
func (r *Record) Missed(now time.Time) (Period, int) {
	last := r.Last()
	if last == nil || r.every() <= 0 {
		return Period{}, 0
	}
	since := now.Sub(last.End)
	if r.every() > equal {
		since -= equal
	}
	n := int(max(0, since/r.every()))
	return Period{last.End, last.End.Add(time.Duration(n) * r.every())}, n
}

// Put writes a run down: instead of an earlier attempt for its period, or as a new one.
func (r *Record) Put(s Schedule, run Run) {
	r.EveryMillis, r.AtMillis = s.Every.Milliseconds(), nil
	if at := s.At.Milliseconds(); !s.Floating {
		r.AtMillis = &at
	}
	if last := r.Last(); last != nil && last.Begin.Equal(run.Begin) {
		*last = run
		return
	}
	r.Runs = append(r.Runs, run)
	keep := MaxRuns
	if s.Every < MinEvery { // they follow each other too fast to be of interest
		keep = 1
	}
	r.Runs = r.Runs[max(0, len(r.Runs)-keep):]
}

// Encode is what Parse reads.
func (r *Record) Encode() ([]byte, error) { return json.Marshal(r) }

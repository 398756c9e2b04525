package once

import "time"

// Correct adjusts the recorded runs after the cluster's clock was corrected. Without this, a run under a wrong
// clock would count for the wrong period. The job would then run again, or be skipped for as long as the clock had
// been ahead.
//
// Corrections include time during which no node was running, so they give only the latest possible time of a run.
// The caller's recorded clock gives the actual time. Correct does nothing if the cluster's clock is unknown.
func (r *Record) Correct(zone *time.Location, now Clock) {
	if now.Now.IsZero() {
		return
	}
	s, moved := r.schedule(zone), false
	for i := range r.Runs {
		run := &r.Runs[i]
		by := now.Moved - time.Duration(run.MovedMillis)*time.Millisecond
		if counted, ran := run.place(s, by, now.Now); !ran.IsZero() {
			if run.Called.IsZero() { // the correction may be the wrong one, and the next one then puts the run back
				run.Called = run.Started
			}
			run.MovedMillis += ran.Sub(counted).Milliseconds() // the rest may be a wrong setting that is undone later
			run.move(s, ran.Sub(counted), ran)
			moved = true
		}
	}
	if moved && !s.Floating {
		r.recount(s)
	}
}

// ahead is more than the nodes of a cell differ in what its clock shows.
const ahead = 10 * time.Second

// place returns the time that a run was counted for, and when it ran; zero: it stays where it is. by is how far the cell's
// clock was corrected since, and now what it shows.
func (r *Run) place(s Schedule, by time.Duration, now time.Time) (counted, ran time.Time) {
	future := func(t time.Time) bool { return t.Sub(now) > max(ahead, s.skew()) }
	latest := r.Started.Add(by)
	if r.Called.IsZero() { // a released program wrote it, which does not say how far the clock had been corrected
		if future(r.Started) && !future(latest) {
			return r.Started, latest
		}
		return counted, ran
	}
	counted = s.Called(r.Called, r.Started)
	switch off := r.Called.Sub(latest); {
	case future(r.Started) && future(latest) && !future(r.Called):
		return counted, r.Called // no correction explains it, and no run is in the future
	case by == 0:
	case by > 0 && (off > s.skew() || off.Abs() >= r.Called.Sub(r.Started).Abs()):
		// The cell's clock was right, and no node ran for a while since.
	case off > s.skew(): // that of the caller was wrong, too
		ran = counted.Add(by)
	default:
		ran = r.Called
	}
	return counted, ran
}

// recount counts the periods between the runs anew, and keeps the last run of each period.
func (r *Record) recount(s Schedule) {
	runs := r.Runs[:0]
	for _, run := range r.Runs {
		n := len(runs)
		switch {
		case n == 0:
		case runs[n-1].Begin.Equal(run.Begin):
			run.Missed, run.Attempt = runs[n-1].Missed, runs[n-1].Attempt+1
			runs = runs[:n-1]
		default:
			run.Missed = s.Between(runs[n-1].End, run.Begin)
		}
		runs = append(runs, run)
	}
	r.Runs = runs
}

// move changes the times of a run by so much. It began at ran.
func (r *Run) move(s Schedule, by time.Duration, ran time.Time) {
	r.Started = r.Started.Add(by)
	if r.Ended != nil {
		ended := r.Ended.Add(by)
		r.Ended = &ended
	}
	if s.Floating {
		r.Period = Period{r.Begin.Add(by), r.End.Add(by)}
		return
	}
	r.Period = s.Period(ran)
}

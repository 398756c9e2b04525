package jobrecord

import "slices"

// This file keeps the runs that a later run of the same period has replaced, if a person was involved: either run was manual, or an
// operator has stopped the replaced run. Of ordinary retries, a record keeps only the failures (replaced.go). No rule depends on
// these runs.

// maxEarlierRuns limits the replaced runs of all periods of a record.
const maxEarlierRuns = MaxRuns

// retainedRuns returns the replaced runs that r keeps, oldest first. The caller must not change the list.
func (r *Run) retainedRuns() []Run {
	if r.earlier == nil {
		return nil
	}
	return *r.earlier
}

// keepReplacedRun makes next keep what last has kept, and also last itself if a person was involved.
func keepReplacedRun(last, next *Run) {
	next.earlier = last.earlier
	if next.Attempt <= last.Attempt || (next.Trigger == "" && last.Trigger == "" && last.Cause != CauseBroken) {
		return
	}
	kept := Run{
		Period: last.Period, Attempt: last.Attempt, MaxAttempts: last.MaxAttempts, Token: last.Token, Trigger: last.Trigger,
		Host: last.Host, User: last.User, Started: last.Started, Ended: last.Ended, Exit: last.Exit,
		Cause: last.Cause, DurationMillis: last.DurationMillis, StoppedBy: last.StoppedBy, StopReason: last.StopReason,
	}
	next.earlier = new(append(slices.Clone(last.retainedRuns()), kept))
}

// limitEarlierRuns drops the replaced runs of the oldest periods. The first run of a period is the last to go.
func (r *Record) limitEarlierRuns() {
	free := maxEarlierRuns
	for i := range slices.Backward(r.Runs) {
		switch kept := r.Runs[i].retainedRuns(); {
		case free == 0:
			r.Runs[i].earlier = nil
		case len(kept) > free:
			r.Runs[i].earlier = new(slices.Concat(kept[:1], kept[len(kept)-free+1:]))
		}
		free -= len(r.Runs[i].retainedRuns())
	}
}

// EarlierRuns returns all that a record knows about the runs that a run has replaced, oldest first. A run that is known only as a
// [Failure] has the Attempt 0.
func EarlierRuns(run *Run) []Run {
	runs := slices.Clone(run.retainedRuns())
	for _, f := range []*Failure{run.first, run.replaced} {
		if f == nil {
			continue
		}
		i := slices.IndexFunc(runs, func(r Run) bool { return r.Attempt > 0 && r.failed(false) && r.Started.Equal(f.Started) })
		if i < 0 {
			runs = append(runs, Run{Host: f.Host, Started: f.Started, Exit: f.Exit, Cause: f.Cause, Stderr: f.Stderr})
		} else if f.Stderr != "" {
			runs[i].Stderr = f.Stderr
		}
	}
	for i := range runs {
		runs[i].Period = run.Period // A correction of the cluster's clock may have moved the period.
	}
	slices.SortStableFunc(runs, func(a, b Run) int { return a.Started.Compare(b.Started) })
	return runs
}

// storeEarlierRuns returns the JSON form of the runs that r keeps.
func (r *Run) storeEarlierRuns() (stored []storedRun) {
	for _, run := range r.retainedRuns() {
		stored = append(stored, storedRun{Run: run, Unknown: run.unknown})
	}
	return stored
}

// loadEarlierRuns undoes storeEarlierRuns.
func (s *storedRun) loadEarlierRuns() {
	if len(s.Earlier) == 0 {
		return
	}
	runs := make([]Run, len(s.Earlier))
	for i := range runs {
		runs[i] = s.Earlier[i].Run
		runs[i].unknown = s.Earlier[i].Unknown
	}
	s.earlier = &runs
}

func (r *storedRecord) hasOptionalDetails() bool {
	return slices.ContainsFunc(r.Runs, func(s storedRun) bool { return s.Earlier != nil || s.StoppedBy != "" || s.StopReason != "" })
}

// dropOptionalDetails removes what must give way if a record is too large: the replaced runs, and who has stopped a run.
func (r *storedRecord) dropOptionalDetails() {
	for i := range r.Runs {
		run := &r.Runs[i]
		run.Earlier, run.StoppedBy, run.StopReason = nil, "", ""
	}
}

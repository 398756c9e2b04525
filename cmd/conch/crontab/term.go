package crontab

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk/once"
)

// term is the time for which a replica holds the lock of its named crontab. The due times before a term belong to the previous holder,
// who may have run them under other names.
type term struct {
	hold   Hold
	ctx    context.Context // ends when the replica loses the lock, or stops
	cancel context.CancelFunc
	latest atomic.Pointer[version] // nil before the first tick
	// changed tells the sweeper that latest has changed.
	changed chan struct{}
	earlier earlierRuns
}

// version is one version of the crontab within a term.
type version struct {
	jobs   []Job
	loaded time.Time // zero for the first version of a term
	// firstDue is the due time at whose tick the version was loaded, or zero. The previous version has not seen that due time.
	firstDue time.Time
	// vanished has the vanished records that the latest sweep has left. It is nil until the version's jobs are declared.
	vanished atomic.Pointer[map[string]bool]
}

func (s *Scheduler) startTerm(hold Hold) *term {
	t := &term{hold: hold, changed: make(chan struct{}, 1)}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	sweeper := &sweeper{scheduler: s, term: t}
	s.workers.Go(sweeper.run)
	return t
}

// withToken returns copies of the jobs whose calls are fenced by the term's lock.
func (t *term) withToken(jobs []Job) []Job {
	jobs = slices.Clone(jobs)
	for i := range jobs {
		jobs[i].HolderToken = t.hold.Token()
	}
	return jobs
}

// load applies the jobs of a tick before the workers hear of them. It returns a function to call once the workers of removed lines were
// canceled.
func (t *term) load(jobs []Job, lastTick, now time.Time) (startSweep func()) {
	old := t.latest.Load()
	if old != nil && slices.EqualFunc(old.jobs, jobs, func(a, b Job) bool { return a.Name == b.Name && a.hasSameLine(&b) }) {
		return func() {}
	}
	v := &version{jobs: jobs}
	if old == nil {
		t.earlier.setJobs(jobs)
	} else {
		v.loaded = now
		if minute := now.Truncate(tickInterval); minute.After(lastTick) {
			v.firstDue = minute
		}
	}
	t.latest.Store(v)
	return func() { wake(t.changed) }
}

// since returns the time on the cluster's clock from which the due times belong to a version. cluster is that clock's current time.
func (t *term) since(v *version, cluster time.Time) time.Time {
	since := cluster.Add(-time.Since(v.loaded))
	if !v.firstDue.IsZero() && v.firstDue.Before(since) {
		since = v.firstDue
	}
	if v.loaded.IsZero() || since.Before(t.hold.Since()) {
		return t.hold.Since()
	}
	return since
}

// holdsBack reports whether a job must not run yet, because it may be the new name of a vanished job, and no sweep has dealt with that.
// t may be nil.
func (t *term) holdsBack(r *once.Record) bool {
	isNew := r.Last() == nil || jobrecord.IsUndeclared(r) || jobrecord.SuccessionOf(r).WaitsFor != nil
	return t != nil && isNew && t.latest.Load().vanished.Load() == nil
}

// updateSuccession removes the jobs that are no longer vanished from those that a new job waits for, and reports whether the record has
// changed. t may be nil.
func (t *term) updateSuccession(r *once.Record) bool {
	s := jobrecord.SuccessionOf(r)
	if t != nil {
		vanished := t.latest.Load().vanished.Load()
		s.WaitsFor = slices.DeleteFunc(slices.Clone(s.WaitsFor), func(job string) bool { return vanished != nil && !(*vanished)[job] })
	}
	if t == nil || len(s.WaitsFor) == 0 {
		s = jobrecord.Succession{}
	}
	return jobrecord.SetSuccession(r, s)
}

// restrict applies the rules of a named crontab to a worker's decision. They keep a line from running for one due time under two names,
// whatever the clocks of the replicas say. t may be nil.
func (t *term) restrict(d decision, s *jobState, found *Snapshot) decision {
	switch cluster := found.Clock.Now; {
	case t == nil || !d.isCall:
	case d.run.Attempt == 1 && d.run.Begin.Before(t.hold.Since()) && !jobrecord.WasScheduled(&found.Record, d.run.Begin):
		s.owed = time.Time{}
		return decision{}
	case cluster.Before(d.run.Begin):
		return decision{delay: d.run.Begin.Sub(cluster)}
	case t.holdsBack(&found.Record):
		return decision{delay: pollInterval}
	}
	return d
}

package crontab

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk/once"
)

// maxSweepRequests is how many records the sweeper reads or changes at once.
const maxSweepRequests = 16

// sweeper is the goroutine that makes the records under a crontab's name match the holder's version. A record that the crontab has
// declared, and for which that version has no line, has vanished.
type sweeper struct {
	scheduler *Scheduler
	term      *term
	foreign   map[string]uint64 // the mod revisions at which records were found to belong to somebody else, by job
	reported  string            // the failure that was logged last

	// The result of plan.
	planned    *version
	undeclared []*newJob
	successors map[string]*Job // by vanished job
	unpaired   map[string]bool // the vanished jobs without a match
}

// vanishedJob is a vanished record.
type vanishedJob struct {
	Snapshot
	name      string
	matches   int        // the number of new jobs that may be edits of its line
	successor *Successor // nil unless its removal passes its history on
	isRemoved bool
}

// run sweeps after each edit until no vanished record is left. It also sweeps every minute, because conch cron --run on a replica with
// another version leaves a record.
func (w *sweeper) run() {
	var v *version
	timer := time.NewTimer(idle)
	defer timer.Stop()
	for {
		select {
		case <-w.term.ctx.Done():
			return
		case <-w.term.changed:
			v = w.term.latest.Load()
		case <-timer.C:
		}
		switch isDone, err := w.sweep(v); {
		case err != nil && !run.IsOutage(err) && w.term.ctx.Err() == nil:
			w.report(err)
			timer.Reset(deniedLockDelay)
		case !isDone:
			timer.Reset(pollInterval)
		default:
			w.reported = ""
			timer.Reset(tickInterval)
		}
	}
}

func (w *sweeper) report(err error) {
	if text := w.scheduler.Messages.DescribeError(err); text != w.reported {
		w.reported = text
		w.scheduler.Warn("warning: new and edited lines cannot run until this is resolved: %s", text)
	}
}

// sweep reports whether no vanished record is left. The order of its steps matters: if a new name ran while the old name still had its
// record, a rollback would catch up the same due time under the old name.
func (w *sweeper) sweep(v *version) (isDone bool, err error) {
	// 1. Find the vanished records.
	revisions, cluster, err := w.term.hold.ListJobs(w.term.ctx, v.jobs[0].Crontab)
	if err != nil {
		return false, err
	}
	since := w.term.since(v, cluster)
	var kept []*Job
	var added []*newJob
	for i := range v.jobs {
		if job := &v.jobs[i]; revisions[job.Name] != 0 {
			kept = append(kept, job)
		} else {
			added = append(added, &newJob{Job: job})
		}
		delete(revisions, v.jobs[i].Name)
	}
	vanished, err := w.readVanished(revisions)
	if err != nil {
		return false, err
	}
	w.term.earlier.addVanished(vanished)
	// 2. Pair and declare the new names, while the vanished records still exist. Later, a job's worker declares it after conch jobs rm.
	if w.planned != v {
		if err := w.plan(kept, added, vanished, cluster); err != nil {
			return false, err
		}
		w.planned = v
	}
	if err := forEach(w.undeclared, func(job *newJob) error { return w.declare(job, since) }); err != nil {
		return false, err
	}
	w.undeclared = nil
	// 3. Delete the vanished records whose runs have ended, and pass their histories on.
	err = forEach(vanished, func(job *vanishedJob) error { return w.remove(job, v, since) })
	w.announceRemovals(vanished, v, since)
	if err != nil {
		return false, err
	}
	// 4. Let the new jobs start, unless they wait for one of the remaining records.
	remaining := map[string]bool{}
	for _, job := range vanished {
		if !job.isRemoved {
			remaining[job.name] = true
		}
	}
	v.vanished.Store(&remaining)
	return len(remaining) == 0, nil
}

// plan pairs the new names of a version with the vanished records. A record takes no part if an earlier edit has already found its
// successor.
func (w *sweeper) plan(kept []*Job, added []*newJob, vanished []*vanishedJob, cluster time.Time) error {
	var mu sync.Mutex
	successors, keptByName := map[string]*Job{}, map[string]*Job{}
	if len(vanished) == 0 {
		kept = nil
	}
	err := forEach(kept, func(job *Job) error {
		found, err := w.term.hold.Read(w.term.ctx, job.Name)
		mu.Lock()
		defer mu.Unlock()
		successors[jobrecord.SuccessionOf(&found.Record).TakesOver], keptByName[job.Name] = job, job
		if jobrecord.IsUndeclared(&found.Record) {
			added = append(added, &newJob{Job: job, found: found})
		}
		return ignoreInvalid(found, err)
	})
	if err != nil {
		return err
	}
	for _, old := range vanished {
		switch earlier := jobrecord.SuccessionOf(&old.Record).TakesOver; {
		case keptByName[earlier] != nil: // The edit was rolled back while its new name waited.
			successors[old.name] = keptByName[earlier]
		case successors[earlier] == nil: // If old has a match, that match becomes the successor.
			successors[earlier] = nil
		}
	}
	for _, job := range added {
		job.line = hashesOf(job.Job)
	}
	candidates := slices.DeleteFunc(slices.Clone(vanished), func(old *vanishedJob) bool {
		_, hasHeir := successors[old.name]
		return hasHeir || jobrecord.IsUndeclared(&old.Record)
	})
	pair(added, candidates, cluster)
	for _, job := range added {
		successors[job.succession().TakesOver] = job.Job
	}
	w.undeclared, w.successors, w.unpaired = added, successors, map[string]bool{}
	for _, old := range candidates {
		w.unpaired[old.name] = old.matches == 0
	}
	return nil
}

// ignoreInvalid returns the error of a read, unless the key merely holds no valid record. That stops only the key's own job.
func ignoreInvalid(found Snapshot, err error) error {
	if found.ModRevision != 0 {
		return nil
	}
	return err
}

// readVanished returns those of the given records that this crontab has declared.
func (w *sweeper) readVanished(revisions map[string]uint64) ([]*vanishedJob, error) {
	foreign := map[string]uint64{}
	var jobs []*vanishedJob
	for _, name := range slices.Sorted(maps.Keys(revisions)) {
		if w.foreign[name] == revisions[name] {
			foreign[name] = revisions[name]
		} else {
			jobs = append(jobs, &vanishedJob{name: name})
		}
	}
	err := forEach(jobs, func(job *vanishedJob) (err error) {
		job.Snapshot, err = w.term.hold.Read(w.term.ctx, job.name)
		return ignoreInvalid(job.Snapshot, err)
	})
	if err != nil {
		return nil, err
	}
	w.foreign = foreign
	return slices.DeleteFunc(jobs, func(job *vanishedJob) bool {
		if !jobrecord.IsInCrontab(&job.Record) {
			foreign[job.name] = job.ModRevision
		}
		return !jobrecord.IsInCrontab(&job.Record)
	}), nil
}

// declare writes the record of a new job, unless an earlier attempt has.
func (w *sweeper) declare(job *newJob, since time.Time) error {
	r := job.found.Record
	if job.found.ModRevision != 0 { // The record may have changed since the plan.
		found, err := w.term.hold.Read(w.term.ctx, job.Name)
		if err != nil || !jobrecord.IsUndeclared(&found.Record) {
			return ignoreInvalid(found, err)
		}
		job.found, r = found, found.Record
	}
	jobrecord.Declare(&r, job.Schedule, since)
	jobrecord.SetLine(&r, job.line)
	jobrecord.SetSuccession(&r, job.succession())
	if job.pausedBy != nil && r.Pause == nil {
		p := job.pausedBy.Record.Pause
		r.Pause = &once.Pause{From: p.From, Until: p.Until, User: p.User, Reason: p.Reason}
	}
	value, err := r.Encode()
	if err != nil {
		return err
	}
	isWritten, err := w.term.hold.Write(w.term.ctx, job.Name, value, job.found.ModRevision)
	if isRejection(err) && job.pausedBy == nil { // The deletions may free the quota. If they do not, the job's worker reports the error.
		return nil
	}
	if err == nil && !isWritten && job.found.ModRevision != 0 { // Another writer came first.
		return w.declare(job, since)
	}
	s, name := w.scheduler, report.Escape(job.Name)
	if isWritten && job.matches != nil && !job.isUniquePair() {
		s.Warn("%s: starts without a history, and after the runs of %s, because the edit of %s has several possible pairs",
			name, report.Escape(strings.Join(job.succession().WaitsFor, ", ")), job.Position())
	}
	if isWritten && job.pausedBy != nil {
		s.Warn("%s: %s, because %s may be an edit of the paused job %s",
			name, s.Messages.DescribePause(r.Pause), job.Position(), report.Escape(job.pausedBy.name))
	}
	return err
}

// remove deletes a vanished record, unless its job still runs, or an edit has replaced the version meanwhile.
func (w *sweeper) remove(job *vanishedJob, v *version, since time.Time) (err error) {
	isCalled := w.scheduler.hasCall(func(called *Job) bool { return called.Name == job.name }) // That call may still get the job's lock.
	if w.term.latest.Load() != v {
		return nil
	}
	if successor := w.successors[job.name]; successor != nil && !isCalled {
		job.successor, err = w.successorRecord(job, successor, since)
	}
	if err == nil && !isCalled {
		job.isRemoved, err = w.term.hold.Remove(w.term.ctx, job.name, job.ModRevision, job.successor)
	}
	if err == nil && !job.isRemoved && w.unpaired[job.name] {
		return w.forgetProgram(job)
	}
	return err
}

// forgetProgram keeps a removed line, whose run may never end, from matching a later edit of another line with the same program.
func (w *sweeper) forgetProgram(job *vanishedJob) error {
	line := jobrecord.LineOf(&job.Record)
	if line.Program == "" {
		return nil
	}
	line.Program = ""
	jobrecord.SetLine(&job.Record, line)
	value, err := job.Record.Encode()
	if err == nil {
		// If another writer came first, the next sweep repeats this.
		_, err = w.term.hold.Write(w.term.ctx, job.name, value, job.ModRevision)
	}
	return err
}

// successorRecord returns the record with which successor continues a vanished job, or nil if there is nothing to pass on.
func (w *sweeper) successorRecord(job *vanishedJob, successor *Job, since time.Time) (*Successor, error) {
	found, err := w.term.hold.Read(w.term.ctx, successor.Name)
	r, now := found.Record, found.Clock.Now
	isRollback := jobrecord.SuccessionOf(&job.Record).TakesOver == successor.Name
	switch {
	case err != nil:
		return nil, ignoreInvalid(found, err)
	case isRollback && job.Record.Paused(now) && !r.Paused(now):
		jobrecord.CopyPause(&r, job.Record.Pause, now)
	case isRollback || r.Last() != nil:
		return nil, nil
	default:
		r = jobrecord.TakeOver(r, job.Record, now)
		jobrecord.Declare(&r, successor.Schedule, since)
	}
	value, err := r.Encode()
	return &Successor{Job: successor.Name, Record: value, ModRevision: found.ModRevision}, err
}

// announceRemovals logs the removed jobs, and mails their due times before since that had no run. No record is left to alert about those.
func (w *sweeper) announceRemovals(jobs []*vanishedJob, v *version, since time.Time) {
	s := w.scheduler
	var leftOut []string
	for _, job := range jobs {
		if !job.isRemoved {
			continue
		}
		name := report.Escape(job.name)
		if job.successor != nil {
			s.Inform("%s: continues the history of %s, whose line was edited", report.Escape(job.successor.Job), name)
			continue
		}
		s.Inform("%s: removed with its history, because the crontab no longer has its line", name)
		if summary, ok := jobrecord.Summarize(job.Record); ok && !summary.Paused(since) && summary.AwaitedDue.Before(since) {
			leftOut = append(leftOut, fmt.Sprintf("%s: no run for %s", name, s.Messages.FormatTime(summary.AwaitedDue)))
			s.Warn("%s, and its line was edited or removed since", leftOut[len(leftOut)-1])
		}
	}
	if leftOut == nil {
		return
	}
	text := "These jobs had no run for a due time, and their lines were edited or removed since. No replica makes up for those runs.\n\n" +
		strings.Join(leftOut[:min(len(leftOut), maxNoticeJobs)], "\n") + "\n"
	if more := len(leftOut) - maxNoticeJobs; more > 0 {
		text += fmt.Sprintf("and %d more\n", more)
	}
	var reports []jobReport
	for i := range v.jobs { // The MAILTO of a vanished line is unknown.
		reports = append(reports, jobReport{job: &v.jobs[i]})
	}
	for address, jobs := range groupByAddress(reports) {
		s.workers.Go(func() { s.Mailer.Send(jobs[0].job, address, "an edited or removed line has left out a run", text) })
	}
}

// forEach calls f for each item, maxSweepRequests at a time, and returns the first error.
func forEach[T any](items []T, f func(T) error) error {
	errs, slots := make([]error, len(items)), make(chan struct{}, maxSweepRequests)
	var calls sync.WaitGroup
	for i, item := range items {
		slots <- struct{}{}
		calls.Go(func() {
			errs[i] = f(item)
			<-slots
		})
	}
	calls.Wait()
	return cmp.Or(errs...)
}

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
}

// vanishedJob is a vanished record.
type vanishedJob struct {
	Snapshot
	name      string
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
	revisions, cluster, err := w.term.hold.ListJobs(w.term.ctx)
	if err != nil {
		return false, err
	}
	since := w.term.since(v, cluster)
	var newJobs []*Job
	for i := range v.jobs {
		if revisions[v.jobs[i].Name] == 0 && !v.isSettled.Load() { // Later, the job's worker declares it again after conch jobs rm.
			newJobs = append(newJobs, &v.jobs[i])
		}
		delete(revisions, v.jobs[i].Name)
	}
	vanished, err := w.readVanished(revisions)
	if err != nil {
		return false, err
	}
	// 2. Declare the new names, while the records with the pauses still exist.
	paused := longestPaused(vanished, cluster)
	if err := forEach(newJobs, func(job *Job) error { return w.declare(job, since, paused) }); err != nil {
		return false, err
	}
	// 3. Delete the vanished records whose runs have ended.
	err = forEach(vanished, func(job *vanishedJob) error { return w.remove(job, v) })
	// 4. Let the jobs start that have never run.
	isDone = !slices.ContainsFunc(vanished, func(job *vanishedJob) bool { return !job.isRemoved })
	if isDone {
		v.isSettled.Store(true)
		w.term.earlier.noteSwept()
	}
	w.announceRemovals(vanished, v, since)
	return isDone, err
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
		if job.ModRevision != 0 { // A key that holds no valid record has no mark.
			return nil
		}
		return err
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

// longestPaused returns the paused job whose pause ends last, or nil.
func longestPaused(jobs []*vanishedJob, cluster time.Time) (paused *vanishedJob) {
	for _, job := range jobs {
		if job.Record.Paused(cluster) && (paused == nil || job.Record.Pause.Until.After(paused.Record.Pause.Until)) {
			paused = job
		}
	}
	return paused
}

// declare creates the record of a new job, with the pause of a vanished job unless paused is nil.
func (w *sweeper) declare(job *Job, since time.Time, paused *vanishedJob) error {
	var r once.Record
	jobrecord.Declare(&r, job.Schedule, since)
	jobrecord.SetInCrontab(&r, true)
	if paused != nil {
		p := paused.Record.Pause
		r.Pause = &once.Pause{From: p.From, Until: p.Until, User: p.User, Reason: p.Reason}
	}
	value, err := r.Encode()
	if err != nil {
		return err
	}
	switch isWritten, err := w.term.hold.Write(w.term.ctx, job.Name, value, 0); {
	case isRejection(err) && paused == nil: // The deletions may free the quota. If they do not, the job's worker reports the error.
	case err != nil:
		return err
	case isWritten && paused != nil:
		w.scheduler.Warn("%s: %s, because %s may be an edit of the paused job %s", report.Escape(job.Name),
			w.scheduler.Messages.DescribePause(r.Pause), job.Position(), report.Escape(paused.name))
	}
	return nil
}

// remove deletes a vanished record, unless its job still runs, or an edit has replaced the version meanwhile.
func (w *sweeper) remove(job *vanishedJob, v *version) (err error) {
	isCalled := w.scheduler.hasCall(func(called *Job) bool { return called.Name == job.name }) // That call may still get the job's lock.
	if !isCalled && w.term.latest.Load() == v {
		job.isRemoved, err = w.term.hold.Remove(w.term.ctx, job.name, job.ModRevision)
	}
	return err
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

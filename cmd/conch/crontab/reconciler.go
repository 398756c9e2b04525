package crontab

import (
	"cmp"
	"strings"
	"time"

	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk/once"
)

const (
	// reconcileInterval is the time between two rounds of the reconciler. It is shorter than any default grace time.
	reconcileInterval = 20 * time.Second
	// maxJobsPerRound limits the records that one round reconciles. The jobs of a larger file take turns.
	maxJobsPerRound = 50
	// maxRejectionNotes limits the jobs that get a warning for one rejected file.
	maxRejectionNotes = 20
)

// loadedFile is a message from the scheduler to the reconciler.
type loadedFile struct {
	jobs       []order // in the order of the file
	isRejected bool    // the jobs belong to an earlier version of the file
	// unsupported has the first Unsupported.Cause of each job, by name. An order keeps its Job until the line changes, so it may be older.
	unsupported map[string]string
	positions   map[string]string // the file and the line of each job, by name; they may be newer too
	denied      map[string]bool   // the names of the jobs that the cluster denies to this replica
	denials     map[string]string // the result of denialCauses
}

// add appends the current order of a job.
func (f *loadedFile) add(o order, job *Job) {
	f.jobs, f.positions[job.Name] = append(f.jobs, o), job.Position()
	if len(job.Unsupported) > 0 {
		f.unsupported[job.Name] = job.Unsupported[0].Cause
	}
}

// reconciler is the goroutine that keeps the records true between due times. It never causes a call. It logs no failures, because its next
// round tries again, and the workers report whatever keeps a job from running.
type reconciler struct {
	host   string
	roster Roster
	files  chan loadedFile // holds only the latest file

	file       loadedFile
	next       int             // the index of the job whose turn is next
	rejectedIn map[string]bool // the jobs whose records may have this replica's note about a rejected file
	failed     map[*group]bool // the groups that an outage has failed in this round
}

func newReconciler(host string, roster Roster) *reconciler {
	return &reconciler{host: host, roster: roster, files: make(chan loadedFile, 1), failed: map[*group]bool{}}
}

// setFile replaces the reconciler's file, and does not block. Only the scheduler's goroutine may call it.
func (c *reconciler) setFile(f loadedFile) {
	select {
	case <-c.files:
	default:
	}
	c.files <- f
}

// run makes rounds until the channel of files is closed.
func (c *reconciler) run() {
	ticker := time.NewTicker(reconcileInterval)
	defer ticker.Stop()
	for {
		clear(c.failed)
		select {
		case f, ok := <-c.files:
			if !ok {
				return
			}
			old := c.file
			c.file = f
			c.reportDenials(old.denials)
		case <-c.roster.Listed():
			for _, o := range c.file.jobs {
				c.reconcile(o)
			}
		case <-ticker.C:
			for range min(len(c.file.jobs), maxJobsPerRound) {
				c.next = (c.next + 1) % len(c.file.jobs)
				c.reconcile(c.file.jobs[c.next])
			}
		}
		c.reportRejection()
	}
}

// reconcile replaces a schedule that another replica has withdrawn, records the end of a run that was lost with its machine, reports an
// unsupported setting, and notes whether the job has a listed replica.
func (c *reconciler) reconcile(o order) {
	if c.file.denied[o.job.Name] {
		return
	}
	c.amend(o, func(r *once.Record, cluster time.Time) bool {
		o.noteContest(r)
		isStandby := o.job.Crontab != "" && o.term == nil // Its schedule is not in force.
		isReplaced := !isStandby && jobrecord.ReplaceWithdrawn(r, o.job.Schedule, cluster.Add(-time.Since(o.loaded)))
		visitInterval := reconcileInterval * time.Duration(1+len(c.file.jobs)/maxJobsPerRound)
		cause := cmp.Or(c.file.denials[o.job.Name], c.file.unsupported[o.job.Name])
		isNoted := jobrecord.SetUnsupported(r, c.host, cause, cluster, visitInterval)
		isListingNoted := c.roster.Reconcile(o.job, r, cluster)
		isMoved := o.term != nil && jobrecord.SetPosition(r, c.file.positions[o.job.Name])
		return o.explainLoss(r) || isReplaced || isNoted || isListingNoted || isMoved
	})
}

// reportDenials reconciles the jobs whose warning about denied jobs differs from the old warning.
func (c *reconciler) reportDenials(old map[string]string) {
	for _, o := range c.file.jobs {
		if c.file.denials[o.job.Name] != old[o.job.Name] {
			c.reconcile(o)
		}
	}
}

// reportRejection keeps a note about a rejected file in the first job of each team, so that each team's check fails with one warning.
// It removes the notes once the file is valid.
func (c *reconciler) reportRejection() {
	teams, rejectedIn := map[[2]string]bool{}, map[string]bool{}
	for _, o := range c.file.jobs {
		name := o.job.Name
		switch team := [2]string{o.job.Connection, name[:strings.IndexByte(name, '/')+1]}; {
		case c.file.isRejected && !teams[team] && len(teams) < maxRejectionNotes:
			teams[team], rejectedIn[name] = true, true
			c.amend(o, func(r *once.Record, cluster time.Time) bool { return jobrecord.NoteRejectedCrontab(r, c.host, cluster) })
		case c.rejectedIn[name]: // If this write fails, the note expires.
			c.amend(o, func(r *once.Record, _ time.Time) bool { return jobrecord.ClearRejectedCrontab(r, c.host) })
		}
	}
	c.rejectedIn = rejectedIn
}

// amend changes a job's record, unless the round has already waited in vain for that job's cluster.
func (c *reconciler) amend(o order, change recordChange) {
	if !c.failed[o.group] {
		c.failed[o.group] = run.IsOutage(o.amend(o.lineCtx, change))
	}
}

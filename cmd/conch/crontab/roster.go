package crontab

import (
	"os"
	"sync"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk/once"
)

// How long the workers need to create the records of new jobs: usually, and for a large file on a busy machine.
const (
	usualDeclareTime = 2 * time.Second
	longDeclareTime  = 20 * time.Second
)

// Roster tells the cluster which jobs this replica has; see [jobrecord.Listing]. No run waits for it, or depends on it.
type Roster interface {
	// SetJobs replaces the jobs, and does not block. denied has the names of the jobs that the cluster denies to this replica.
	SetJobs(jobs []Job, denied map[string]bool)
	// Listed receives a value after the replica was listed for further jobs, or has seen other replicas come or go. The records then need
	// Reconcile.
	Listed() <-chan struct{}
	// Reconcile makes a job's record say whether the job has had a listed replica, and how many replicas it needs. It reports whether
	// the record has changed, and is safe for concurrent use.
	Reconcile(job *Job, r *once.Record, cluster time.Time) bool
	// Stop says that the replica starts no more runs. It returns when the cluster knows that, or after a short timeout.
	Stop()
}

// RosterConfig connects a [SessionRoster] to its replica.
type RosterConfig struct {
	Host string
	// Connect returns a new connection for all jobs that have the Connection of the given job.
	Connect func(job *Job) (Connection, error)
	// Inform logs an expected event. It must be safe for concurrent use.
	Inform func(format string, args ...any)
}

// SessionRoster implements [Roster] with a session for each group of jobs that have the same connection settings. Each session has its own
// connection, because a [Client] closes its connection whenever the request of one job fails.
type SessionRoster struct {
	cfg     RosterConfig
	pid     int
	started time.Time
	listed  chan struct{}
	running sync.WaitGroup

	mu         sync.Mutex
	publishers map[string]*publisher // by Job.Connection
}

// NewSessionRoster returns a roster without jobs.
func NewSessionRoster(cfg RosterConfig) *SessionRoster {
	return &SessionRoster{cfg: cfg, pid: os.Getpid(), started: time.Now(), listed: make(chan struct{}, 1)}
}

// SetJobs implements [Roster].
func (r *SessionRoster) SetJobs(jobs []Job, denied map[string]bool) {
	groups := map[string][]Job{}
	for _, job := range jobs {
		groups[job.Connection] = append(groups[job.Connection], job)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.publishers
	r.publishers = map[string]*publisher{}
	for connection, group := range groups {
		p := old[connection]
		if p == nil {
			p = newPublisher(r)
			r.running.Go(p.run)
		}
		delete(old, connection)
		r.publishers[connection] = p
		p.setJobs(listedFile{group, denied})
	}
	for _, p := range old {
		p.stop(errRetired)
	}
}

// Listed implements [Roster].
func (r *SessionRoster) Listed() <-chan struct{} { return r.listed }

// announceListed makes Listed receive a value, once new jobs have their records.
func (r *SessionRoster) announceListed() {
	announce := func() { wake(r.listed) }
	time.AfterFunc(usualDeclareTime, announce)
	time.AfterFunc(longDeclareTime, announce)
}

// Reconcile implements [Roster].
func (r *SessionRoster) Reconcile(job *Job, record *once.Record, cluster time.Time) bool {
	r.mu.Lock()
	p := r.publishers[job.Connection]
	r.mu.Unlock()
	if p == nil {
		return false
	}
	switch isListed, isKnown := p.isListed(job.Name); {
	case isListed:
		isNew := jobrecord.NoteListed(record, cluster)
		return jobrecord.NoteNeed(record, p.needOf(job.Name)) || isNew
	case isKnown:
		return jobrecord.ClearListed(record, r.cfg.Host)
	}
	return false
}

// Stop implements [Roster]. It leaves the sessions open, so that they cover a restart: they expire after the process has exited.
func (r *SessionRoster) Stop() {
	r.mu.Lock()
	for _, p := range r.publishers {
		p.stop(errStopped)
	}
	r.mu.Unlock()
	r.running.Wait()
}

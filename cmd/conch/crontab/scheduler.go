package crontab

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/internal/shellcmd"
)

// duplicateSignalWindow is the time within which a second signal is no second request. timeout(1) signals a process, and then its
// process group.
const duplicateSignalWindow = 100 * time.Millisecond

// Processes starts and observes the conch once processes. See [child.Pool] for the methods. request is nil for a scheduled call.
type Processes interface {
	Start(job *Job, request *run.JobRequest) (pid int, link Link, err error)
	Changed() <-chan os.Signal
	Reap() []child.Exit
	Signal(pid int, sig syscall.Signal)
}

// Link is the connection to a conch once process. See [child.Link] for the methods.
type Link interface {
	Receive() (r child.Report, ok bool)
	RequestStop()
	Close()
}

// Scheduler is the main loop of conch cron. It keeps a worker for each job, and tells the workers about edits and due times.
type Scheduler struct {
	// Load returns the current jobs. It is called at each tick, so that an edit applies to the next due time. isRejected says
	// that the file is invalid, and that the jobs belong to an earlier version.
	Load func() (jobs []Job, isRejected bool)
	Host string // names this replica in warnings
	// Open returns the store for all jobs that have the Connection of the given job.
	Open       func(job *Job) Store
	Processes  Processes
	Roster     Roster
	Mailer     Mailer
	Locker     Locker // nil unless the crontab is named
	MaxRunning int    // the limit of simultaneous calls, or 0
	Signals    <-chan os.Signal

	Messages *report.Printer // formats times and errors for the log
	// Warn logs a problem, and Inform logs an expected event. Both must be safe for concurrent use.
	Warn, Inform func(format string, args ...any)

	jobs         map[string]*scheduledJob // by name
	groups       map[string]*group        // by Job.Connection
	id           string                   // tells this replica from others on the same host
	reconciler   *reconciler
	health       *health
	stopNotifier context.CancelFunc
	standby      *standby // nil unless the replica waits for the lock of its named crontab
	term         *term    // nil unless the replica holds that lock
	lastTick     time.Time
	workers      sync.WaitGroup
	slots        chan struct{} // holds a value for each call

	mu      sync.Mutex
	running map[int]*Job // the job of each process, by process ID
}

// scheduledJob is the scheduler's side of a worker.
type scheduledJob struct {
	order      order // the latest order
	orders     chan order
	ctx        context.Context // ends the worker
	cancel     context.CancelFunc
	cancelLine context.CancelFunc // ends order.lineCtx
}

// Run calls the jobs until a signal asks it to stop, and then waits for the running commands. It returns 0, or the signal that it
// has forwarded to those commands because the request was repeated. It returns an error if [IsDenial] is true for every job
// at the start.
func (s *Scheduler) Run() (syscall.Signal, error) {
	s.running, s.slots = map[int]*Job{}, make(chan struct{}, cmp.Or(s.MaxRunning, math.MaxInt32))
	s.id, s.reconciler = rand.Text(), newReconciler(s.Host, s.Roster)
	s.workers.Go(s.reconciler.run)
	notifier := s.startNotifier()
	timer := time.NewTimer(s.tick())
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
			timer.Reset(s.tick())
		case <-s.health.denialsChanged:
			if _, atStart := s.health.denials(); atStart != nil {
				s.stop()
				notifier.notifyOfExit()
				return 0, fmt.Errorf("exiting, because no job can run: %w", atStart)
			}
			timer.Reset(s.tick())
		case e := <-s.lockEvents():
			if s.applyLockEvent(e) {
				timer.Reset(s.tick())
			}
		case <-s.lockLost():
			s.returnToStandby()
			timer.Reset(s.tick())
		case <-s.Processes.Changed():
			s.reap(0)
		case sig := <-s.Signals:
			if isStopRequest(sig) {
				return s.stop(), nil
			}
			if child.Suspends(sig) {
				child.Suspend()
			}
			timer.Reset(s.tick()) // Operators send SIGHUP after an edit, and SIGCONT follows a suspension.
		}
	}
}

func isStopRequest(sig os.Signal) bool {
	return sig == syscall.SIGTERM || sig == syscall.SIGINT || sig == syscall.SIGQUIT
}

// tick loads the jobs, gives each worker its changed line or its due time, and returns the time until the next tick.
func (s *Scheduler) tick() time.Duration {
	jobs, isRejected := s.Load()
	s.updateRole(jobs)
	if s.term != nil {
		jobs = s.term.withToken(jobs)
	}
	s.health.setJobs(jobs)
	denied, _ := s.health.denials()
	s.Roster.SetJobs(jobs, denied)
	file := loadedFile{
		isRejected: isRejected, unsupported: map[string]string{}, positions: map[string]string{},
		denied: denied, denials: denialCauses(jobs, denied),
	}
	now := time.Now()
	switch {
	case s.standby != nil:
		s.tickStandby(jobs, file, now)
	case s.term != nil:
		startSweep := s.term.load(jobs, s.lastTick, now)
		s.updateWorkers(jobs, file, now, func(*Job) Store { return s.term.hold })
		startSweep()
	default:
		s.updateWorkers(jobs, file, now, s.Open)
	}
	return time.Until(now.Truncate(tickInterval).Add(tickInterval))
}

// updateWorkers starts and ends workers to match the jobs, and sends them their orders. open is like Open.
func (s *Scheduler) updateWorkers(jobs []Job, file loadedFile, now time.Time, open func(*Job) Store) {
	oldJobs, oldGroups := s.jobs, s.groups
	s.jobs, s.groups = make(map[string]*scheduledJob, len(jobs)), map[string]*group{}
	for i := range jobs {
		job := &jobs[i]
		g := cmp.Or(s.groups[job.Connection], oldGroups[job.Connection])
		if g == nil {
			g = newGroup(open(job))
		}
		scheduled := oldJobs[job.Name]
		if scheduled == nil {
			scheduled = s.startWorker()
		}
		s.jobs[job.Name], s.groups[job.Connection] = scheduled, g
		delete(oldJobs, job.Name)
		delete(oldGroups, job.Connection)
		s.update(scheduled, job, g, now)
		file.add(scheduled.order, job)
	}
	s.reconciler.setFile(file)
	for _, name := range slices.Sorted(maps.Keys(oldJobs)) {
		oldJobs[name].cancel()
		if s.term != nil { // The sweeper retires the job.
			continue
		}
		s.Warn("%s: removed from the file, and will be reported as late: when no replica has the line any more, run %s",
			report.Escape(name), removalCommand(oldJobs[name].order.job))
	}
	for _, g := range oldGroups {
		g.isRetired.Store(true)
		g.store.Close()
	}
	s.lastTick = now
}

// removalCommand returns the command that retires a job.
func removalCommand(job *Job) string {
	if job.Cell == "" {
		return shellcmd.Format("conch jobs rm %s", job.Name)
	}
	return shellcmd.Format("conch jobs rm --cell %s %s", job.Cell, job.Name)
}

func (s *Scheduler) startWorker() *scheduledJob {
	j := &scheduledJob{orders: make(chan order, 1), cancelLine: func() {}}
	j.ctx, j.cancel = context.WithCancel(context.Background())
	j.order.isContested, j.order.term = new(atomic.Bool), s.term
	w := &worker{scheduler: s, orders: j.orders, state: jobState{replica: s.id}}
	s.workers.Go(func() { w.run(j.ctx) })
	return j
}

// update sends a worker a new order if its job has changed or has become due.
func (s *Scheduler) update(j *scheduledJob, job *Job, g *group, now time.Time) {
	previous := j.order.loadedJob
	if isOverdue := j.order.advance(job, s.lastTick, now); isOverdue {
		s.Warn("%s: not called for %s, because the grace time has passed: this machine was suspended, or its clock jumped",
			report.Escape(job.Name), s.Messages.FormatTime(job.Schedule.Period(now).Begin))
	}
	if j.order.job != previous.job {
		j.cancelLine()
		j.order.group = g
		j.order.lineCtx, j.cancelLine = context.WithCancel(j.ctx)
	} else if j.order.due.Equal(previous.due) {
		return
	}
	j.order.isNewDue = !j.order.due.Equal(previous.due)
	select {
	case untaken := <-j.orders: // The new order replaces the order that the worker has not taken yet.
		if untaken.isNewDue && j.order.isNewDue {
			s.Warn("%s: not called for %s, because an earlier call has not ended: %s",
				report.Escape(job.Name), s.Messages.FormatTime(untaken.due), job.overrunRemedy())
		}
		j.order.isNewDue = j.order.isNewDue || untaken.isNewDue
	default:
	}
	j.orders <- j.order
}

// start starts a call, unless ctx has ended. Workers call it concurrently.
func (s *Scheduler) start(ctx context.Context, job *Job, request *run.JobRequest) (Link, error) {
	s.mu.Lock() // reap and stop must not miss the new process.
	defer s.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	pid, link, err := s.Processes.Start(job, request)
	if err == nil {
		s.running[pid] = job
	}
	return link, err
}

// reap forgets the processes that have exited, and returns how many are left. A call logs its own result, unless a signal other than
// forwarded has killed it.
func (s *Scheduler) reap(forwarded syscall.Signal) (running int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, exit := range s.Processes.Reap() {
		job, isCall := s.running[exit.PID]
		delete(s.running, exit.PID)
		if isCall && exit.Signal != 0 && exit.Signal != forwarded {
			s.Warn("%s: conch once died from signal %d (%v)", report.Escape(job.Name), exit.Signal, exit.Signal)
		}
	}
	return len(s.running)
}

// stop ends the workers and the calls that only wait, and returns when the other calls have finished their commands.
func (s *Scheduler) stop() (forwarded syscall.Signal) {
	requested := time.Now()
	for _, j := range s.jobs {
		j.cancel()
	}
	close(s.reconciler.files)
	s.stopNotifier()
	s.endStandby()
	s.endTerm()
	s.workers.Go(s.Roster.Stop)
	running := s.reap(0)
	if running > 0 {
		s.Warn("stopping when the running jobs have ended; a second signal is forwarded to them")
	}
	for running > 0 {
		select {
		case <-s.Processes.Changed():
			running = s.reap(forwarded)
		case sig := <-s.Signals:
			if isStopRequest(sig) && time.Since(requested) >= duplicateSignalWindow {
				forwarded = sig.(syscall.Signal)
				s.signalCalls(forwarded)
			}
		}
	}
	s.workers.Wait()
	for _, g := range s.groups {
		g.store.Close()
	}
	return forwarded
}

func (s *Scheduler) signalCalls(sig syscall.Signal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for pid := range s.running {
		s.Processes.Signal(pid, sig)
	}
}

package crontab

import (
	"os"
	"syscall"
	"time"

	"github.com/conch-lock/conch/cmd/conch/child"
)

const (
	// maxCallsPerJob limits the processes of one job: a long run, a call that waits for it, and that call's successor.
	maxCallsPerJob = 3
	// duplicateSignalWindow is the time within which a second signal is no second request. timeout(1) signals a process, and
	// then its process group.
	duplicateSignalWindow = 100 * time.Millisecond
)

// Processes starts and observes the conch once processes. See [child.Pool] for the methods.
type Processes interface {
	Start(c Call) (pid int, err error)
	Changed() <-chan os.Signal
	Reap() []child.Exit
	RequestStop()
	Signal(pid int, sig syscall.Signal)
}

// Scheduler is the main loop of conch cron.
type Scheduler struct {
	// Load returns the current jobs. It is called before each plan, so that an edit applies to the next due time.
	Load      func() []Job
	Processes Processes
	Signals   <-chan os.Signal
	Log       func(format string, args ...any)

	planner Planner
	running map[int]string // the job of each process, by process ID
}

// Run calls the jobs until a signal asks it to stop, and then waits for the running commands. It returns 0, or the signal that it
// has forwarded to those commands because the request was repeated.
func (s *Scheduler) Run() syscall.Signal {
	s.running = map[int]string{}
	tick := time.NewTimer(s.callDueJobs())
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			tick.Reset(s.callDueJobs())
		case <-s.Processes.Changed():
			s.reap(0)
		case sig := <-s.Signals:
			if isStopRequest(sig) {
				return s.stop()
			}
			if child.Suspends(sig) {
				child.Suspend()
			}
			tick.Reset(s.callDueJobs()) // Operators send SIGHUP after an edit, and SIGCONT follows a suspension.
		}
	}
}

func isStopRequest(sig os.Signal) bool {
	return sig == syscall.SIGTERM || sig == syscall.SIGINT || sig == syscall.SIGQUIT
}

// callDueJobs starts the calls that are due, and returns the time until the next tick.
func (s *Scheduler) callDueJobs() time.Duration {
	jobs := s.Load()
	now := time.Now()
	calls, overdue := s.planner.Plan(jobs, now)
	for _, call := range overdue {
		s.Log("%s: not called for its run of %s, because the grace time has passed: this machine was suspended, or its clock jumped",
			call.Job.Name, call.Period.Begin.In(call.Job.Schedule.Zone).Format(time.RFC3339))
	}
	for _, call := range calls {
		s.start(call)
	}
	return time.Until(now.Truncate(tickInterval).Add(tickInterval))
}

func (s *Scheduler) start(call Call) {
	name, unfinished := call.Job.Name, 0
	for _, other := range s.running {
		if other == name {
			unfinished++
		}
	}
	if unfinished >= maxCallsPerJob {
		s.Log("%s: not called, because %d earlier calls have not ended: limit its runs with --at-most", name, unfinished)
		return
	}
	pid, err := s.Processes.Start(call)
	if err != nil {
		s.Log("%s: not called: %v", name, err)
		return
	}
	s.running[pid] = name
}

// reap forgets the processes that have exited. A call logs its own result, unless a signal other than forwarded has killed it.
func (s *Scheduler) reap(forwarded syscall.Signal) {
	for _, exit := range s.Processes.Reap() {
		name, isCall := s.running[exit.PID]
		delete(s.running, exit.PID)
		if isCall && exit.Signal != 0 && exit.Signal != forwarded {
			s.Log("%s: conch once died from signal %d (%v)", name, exit.Signal, exit.Signal)
		}
	}
}

// stop ends the calls that only wait, and returns when the others have finished their commands.
func (s *Scheduler) stop() (forwarded syscall.Signal) {
	requested := time.Now()
	s.Processes.RequestStop()
	s.reap(0)
	if len(s.running) > 0 {
		s.Log("stopping when the running jobs have ended; a second signal is forwarded to them")
	}
	for len(s.running) > 0 {
		select {
		case <-s.Processes.Changed():
			s.reap(forwarded)
		case sig := <-s.Signals:
			if !isStopRequest(sig) || time.Since(requested) < duplicateSignalWindow {
				continue
			}
			forwarded = sig.(syscall.Signal)
			for pid := range s.running {
				s.Processes.Signal(pid, forwarded)
			}
		}
	}
	return forwarded
}

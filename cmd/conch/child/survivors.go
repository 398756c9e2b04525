//go:build unix

package child

import (
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// inspectionHeadStart is how long the order to stop waits for the list of CMD's processes, in which the client of a daemon shows
// only while it is alive.
const inspectionHeadStart = 10 * time.Millisecond

// inspection is the result of a search for the descendants that conch cannot stop.
type inspection struct {
	unstoppable []Process
	err         error
}

// startInspection searches for unstoppable descendants in the background, so that a slow search delays no deadline. It replaces a
// search that has not finished. If /proc hides the processes of other users (mount option hidepid), only CMD can be found.
func (r *runner) startInspection(afterKill bool) {
	done, tree, running := make(chan inspection, 1), r.tree, r.cmdPID != 0 && !r.cmdExited
	cmd := Process{PID: r.cmdPID, Name: filepath.Base(r.spec.Path), Reason: NoPermission}
	r.inspected = done
	go func() { // This goroutine ends with the search.
		ps, err := tree.listUnstoppable(afterKill)
		if running && unix.Kill(cmd.PID, 0) == unix.EPERM {
			if _, visible := findProcess(cmd.PID); !visible {
				ps = append(ps, cmd)
			}
		}
		done <- inspection{ps, err}
	}()
}

// reportInspection warns about the processes that a search has found while the guard was running.
func (r *runner) reportInspection(found inspection) {
	r.inspected = nil
	if !r.result.Lost { // The client of a daemon is no problem while the lock is held.
		found.unstoppable = slices.DeleteFunc(found.unstoppable, func(p Process) bool { return p.Reason != NoPermission })
	} else if found.err != nil {
		r.result.SearchSkipped = true
	}
	r.warnUnstoppable(found.unstoppable)
}

// warnUnstoppable reports processes that conch cannot stop.
func (r *runner) warnUnstoppable(ps []Process) {
	if r.warnings.shouldWarn(ps) && r.spec.Unstoppable != nil {
		r.spec.Unstoppable(ps, r.result.Lost)
	}
	r.result.Unstoppable = r.warnings.reported
}

// killSurvivors kills the processes that remain because the guard died or could not kill them. After a loss, it also waits for the
// processes that daemons run for CMD. It returns when none is left, or when a signal tells conch to exit anyway.
func (r *runner) killSurvivors() {
	lost := r.spec.Lost
	if r.result.Lost {
		lost = nil
	}
	for r.hasSurvivors || r.result.Lost {
		var left, daemonWork []Process
		var err error
		if r.hasSurvivors {
			_, r.hasSurvivors = r.tree.kill(r.recordExit)
		}
		if r.hasSurvivors {
			r.startInspection(true)
			left = (<-r.inspected).unstoppable
		}
		if r.result.Lost {
			daemonWork, err = daemonStartedProcesses(&r.spec) // After a few timeouts, the search no longer waits for its turn.
		}
		r.warnUnstoppable(append(left, daemonWork...))
		if err == nil && len(daemonWork) == 0 && !r.hasSurvivors {
			return
		}
		select {
		case s := <-r.spec.Signals:
			if isTerminating(s.(syscall.Signal)) && (r.spec.MayGiveUp == nil || r.spec.MayGiveUp()) {
				r.result.GaveUp = true
				return
			}
		case <-lost:
			lost, r.result.Lost, r.warnings = nil, true, warningThrottle{}
		case <-time.After(killRetryInterval):
		}
	}
}

// recordExit records CMD's exit code if conch, and not the guard, has reaped CMD.
func (r *runner) recordExit(pid int, status unix.WaitStatus) {
	if pid == r.cmdPID {
		r.cmdExited = true
		r.result.Code, r.cmdSignaled = exitCode(status), status.Signaled()
	}
}

//go:build unix

package child

import (
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// The interval between repeated warnings about unstoppable processes doubles from minWarnInterval to maxWarnInterval.
const (
	minWarnInterval = 10 * time.Second
	maxWarnInterval = 5 * time.Minute
)

// daemonClients lists programs whose work runs in a daemon, and continues after they are killed.
var daemonClients = []string{"docker", "docker-compose", "nerdctl", "systemd-run"}

// listUnstoppable lists the descendants that this process cannot stop. If afterKill is set, SIGKILL has already been
// sent, so every remaining descendant counts.
func (t *processTree) listUnstoppable(afterKill bool) ([]Process, error) {
	var out []Process
	living, err := t.list()
	for _, p := range living {
		switch {
		case p.sendSignal(0) == unix.EPERM:
			out = append(out, p.asUnstoppable(NoPermission))
		case afterKill:
			out = append(out, p.asUnstoppable(StuckInKernel))
		case p.isDaemonClient():
			out = append(out, p.asUnstoppable(DaemonClient))
		}
	}
	return out, err
}

func (p proc) isDaemonClient() bool { return slices.Contains(daemonClients, p.name) }

// MayHaveDaemonWork reports whether a daemon runs work for a command with these Spec.MarkerVariables, or the search has failed.
func MayHaveDaemonWork(markers []string) bool {
	found, err := daemonStartedProcesses(&Spec{MarkerVariables: markers})
	return err != nil || len(found) > 0
}

func (p proc) asUnstoppable(why UnstoppableReason) Process {
	return Process{PID: p.pid, Name: p.name, User: p.user(), Reason: why}
}

// warningThrottle decides when to warn about unstoppable processes: immediately for a new process, and at growing intervals for
// the same processes.
type warningThrottle struct {
	reported []Process // all processes reported so far
	next     time.Time
	pause    time.Duration
}

// shouldWarn reports whether to warn about ps now, and if so records them as reported.
func (w *warningThrottle) shouldWarn(ps []Process) bool {
	another := false
	for _, p := range ps {
		if !slices.ContainsFunc(w.reported, func(n Process) bool { return n.PID == p.PID }) {
			w.reported, another = append(w.reported, p), true
		}
	}
	if len(ps) == 0 || (!another && time.Now().Before(w.next)) {
		return false
	}
	w.pause = min(max(2*w.pause, minWarnInterval), maxWarnInterval)
	w.next = time.Now().Add(w.pause)
	return true
}

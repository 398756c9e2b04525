//go:build unix && (!linux || portable_supervisor)

package child

import (
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Portable reports whether this binary has the supervisor that tracks only CMD's process group.
const Portable = true

// The interval between two searches for living members of the process group doubles from minScanInterval to maxScanInterval.
const (
	minScanInterval = 100 * time.Millisecond
	maxScanInterval = 5 * time.Second
)

// processTree tracks the members of CMD's process group. The zero value has no members.
type processTree struct {
	// group is the ID of CMD and its process group. It becomes 0 once the group is empty, because the kernel may then reuse the ID.
	group        int
	nextScan     time.Time // when hasOrphans next runs ps
	scanInterval time.Duration
	scanDeadline int64 // the boot time at which a scan is abandoned, or 0
}

func newProcessTree(cmdPID, _ int) processTree { return processTree{group: cmdPID} }

// signal sends sig to all members, and reports whether any member has received it.
func (t *processTree) signal(sig unix.Signal) bool {
	if t.group == 0 {
		return false
	}
	err := unix.Kill(-t.group, sig)
	if err == unix.ESRCH {
		t.group = 0
	}
	return err == nil
}

// list returns the living members.
func (t *processTree) list() ([]proc, error) {
	if t.group == 0 {
		return nil, nil
	}
	return queryGroup(t.group, limitTimeout(scanTimeout, t.scanDeadline))
}

// limitScans makes every scan end by the given boot time, at which the guard must send a signal.
func (t *processTree) limitScans(end int64) { t.scanDeadline = end }

// hasOrphans reports whether the group still has living members. A zombie that the init process does not reap keeps its group
// in existence, so ps checks now and then whether only zombies are left.
func (t *processTree) hasOrphans() bool {
	t.signal(0)
	if t.group == 0 {
		return false
	}
	if time.Now().Before(t.nextScan) {
		return true
	}
	if t.scanInterval > 0 { // The first call only starts the interval, because most groups are empty a moment later.
		// ps may miss a process that forks during the scan, so an empty result counts only if a second scan confirms it.
		if t.seemsEmpty() && t.seemsEmpty() {
			t.signal(unix.SIGKILL) // This also ends a member that the system hides from ps.
			t.group = 0
			return false
		}
	}
	t.scanInterval = min(max(2*t.scanInterval, minScanInterval), maxScanInterval)
	t.nextScan = time.Now().Add(t.scanInterval)
	return true
}

func (t *processTree) seemsEmpty() bool {
	members, err := t.list()
	return err == nil && len(members) == 0 && !t.isHidden()
}

// isHidden reports whether the group's leader exists, but is invisible to ps because it belongs to another user.
func (t *processTree) isHidden() bool {
	if unix.Kill(t.group, 0) != unix.EPERM {
		return false
	}
	_, visible := findProcess(t.group)
	return !visible
}

// kill kills all members, and calls onExit if it reaps CMD. left is true if some survive, because signaling them is not
// permitted or they are stuck in the kernel.
func (t *processTree) kill(onExit func(pid int, status unix.WaitStatus)) (killed, left bool) {
	cmdPID, began := t.group, time.Now()
	if cmdPID == 0 {
		return false, false
	}
	t.nextScan, t.scanInterval, t.scanDeadline = time.Time{}, 0, 0
	for pause := time.Millisecond; ; pause = min(2*pause, orphanPollInterval) {
		killed = t.signal(unix.SIGKILL) || killed
		time.Sleep(pause)
		left = t.hasOrphans()
		var status unix.WaitStatus
		if pid, _ := unix.Wait4(cmdPID, &status, unix.WNOHANG, nil); pid == cmdPID {
			onExit(pid, status)
		}
		if !left || time.Since(began) > unkillableTimeout {
			return killed, left
		}
	}
}

// adoptOrphans does nothing, because there is no portable way to become the parent of orphans.
func adoptOrphans() error { return nil }

// executablePath and errExecutablePath are the result of os.Executable when the process started. FreeBSD no longer reports the
// path after an upgrade has replaced the file, which can happen while conch waits for a lock.
var executablePath, errExecutablePath = os.Executable()

// guardExecutable returns the path from which the running binary was started.
func guardExecutable() (string, error) { return executablePath, errExecutablePath }

// commandAttributes returns CMD's process attributes. CMD always gets its own process group.
func commandAttributes(bool) *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// forwardSignal sends sig to CMD's process group. No terminal key reaches both that group and conch, so there is no duplicate to
// suppress.
func (g *guard) forwardSignal(sig unix.Signal) { g.signalGroup(sig) }

func (g *guard) signalGroup(sig unix.Signal) { g.tree.signal(sig) }

// signalProbe has no process, because forwardSignal does not look for duplicates.
type signalProbe struct{}

func startSignalProbe() signalProbe     { return signalProbe{} }
func (signalProbe) isLastProcess() bool { return false }
func (signalProbe) kill()               {}
func (signalProbe) stop()               {}
func (signalProbe) recordExit(int)      {}

// signalAll sends the signals to CMD's process group.
func (g *guard) signalAll(signals ...unix.Signal) {
	for _, sig := range signals {
		g.tree.signal(sig)
	}
}

// handlesSignal always returns true, because there is no portable way to read the signal handlers of another process.
func handlesSignal(int, unix.Signal) bool { return true }

// daemonStartedProcesses finds nothing, because there is no portable way to read the environment of another process.
func daemonStartedProcesses(*Spec) ([]Process, error) { return nil, nil }

// No will applies, because the end of a process group does not prove the end of all descendants.
func (*guard) mayExecuteWill() bool { return false }
func adoptWill(Will)                {}

// suspendAndWait stops this process, and returns when it is continued.
func suspendAndWait() {
	continued := make(chan os.Signal, 1)
	signal.Notify(continued, unix.SIGCONT)
	defer signal.Stop(continued)
	if unix.Kill(os.Getpid(), unix.SIGSTOP) == nil {
		<-continued // The call may return before the process stops.
	}
}

// Die kills this process with sig, so that a calling shell stops its loop or script. Die returns if it fails, and for SIGQUIT, on
// which the Go runtime would print all goroutine stacks.
func Die(sig syscall.Signal) {
	if sig == unix.SIGQUIT {
		return
	}
	signal.Reset(sig)
	if unix.Kill(os.Getpid(), sig) == nil {
		time.Sleep(time.Second) // Another thread may receive the signal.
	}
}

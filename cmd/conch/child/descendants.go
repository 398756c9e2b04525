//go:build linux && !portable_supervisor

package child

import (
	"bytes"
	"os"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// descendants lists the living descendants of this process, parents first. It omits the running guards and their processes.
func descendants() []proc { return descendantsWith(0) }

// descendantsWith is like descendants, but includes the given guard and its processes.
func descendantsWith(guardPID int) []proc {
	byParent := processesByParent()
	isOtherGuard := func(p proc) bool { return p.pid != guardPID && isRunningGuard(p.pid) }
	byParent[os.Getpid()] = slices.DeleteFunc(byParent[os.Getpid()], isOtherGuard)
	var out []proc
	queue := []int{os.Getpid()}
	for len(queue) > 0 {
		children := byParent[queue[0]]
		delete(byParent, queue[0]) // A process that was reparented during the scan must not cause an endless loop.
		queue = queue[1:]
		for _, p := range children {
			queue = append(queue, p.pid)
			if !p.zombie {
				out = append(out, p)
			}
		}
	}
	return out
}

// sendSignal sends sig to p, and never to a later process with the same ID. It returns EPERM if signaling p is not permitted,
// and ESRCH if p has exited.
func (p proc) sendSignal(sig unix.Signal) error {
	fd, err := unix.PidfdOpen(p.pid, 0)
	if err == unix.ENOSYS || err == unix.EPERM { // The kernel is too old for pidfd, or a sandbox forbids it.
		return unix.Kill(p.pid, sig)
	}
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if current, ok := readProc(p.pid); !ok || current.startTicks != p.startTicks {
		return unix.ESRCH
	}
	return unix.PidfdSendSignal(fd, sig, nil, 0)
}

// killDescendants kills all descendants of this process, and calls onExit for each child that it reaps. left is true if some
// survive, because signaling them is not permitted or they are stuck in the kernel.
//
// A process cannot fork after SIGKILL, so one round misses only the processes that were forked between the scan and the signal.
// This process adopts them when their parents die, and runs another round after every death.
func killDescendants(onExit func(pid int, status unix.WaitStatus)) (killed, left bool) {
	progress := time.Now()
	for pause := time.Millisecond; ; pause = min(2*pause, 50*time.Millisecond) {
		began, signaled := time.Now(), false
		for _, p := range descendants() {
			if p.sendSignal(unix.SIGKILL) == nil {
				killed, signaled = true, true
			}
		}
		// Scanning hundreds of processes takes longer than killing them, so pause to reap many of them per round.
		time.Sleep(max(pause, time.Since(began)))
		reaped, left := reapDead(onExit)
		switch {
		case !left:
			return killed, false
		case !signaled && hasRunningGuards() && len(descendants()) == 0: // The remaining children belong to other commands.
			return killed, false
		case reaped:
			progress, pause = time.Now(), time.Millisecond
		case !signaled, time.Since(progress) > unkillableTimeout:
			return killed, true
		}
	}
}

// reapDead reaps all children that have exited. left is false if no children remain.
func reapDead(onExit func(pid int, status unix.WaitStatus)) (reaped, left bool) {
	for {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, unix.WNOHANG, nil)
		switch {
		case err == unix.EINTR:
		case err != nil: // ECHILD
			return reaped, false
		case pid == 0: // The remaining children are still running.
			return reaped, true
		default:
			onExit(pid, status)
			reaped = true
		}
	}
}

// findProcess looks up a process by its ID. ok is false if the process no longer exists.
func findProcess(pid int) (p proc, ok bool) { return readProc(pid) }

// effectiveUserID returns the numeric ID of a process's effective user, or "" if it is unknown.
func effectiveUserID(pid int) string {
	status, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status")
	_, ids, _ := bytes.Cut(status, []byte("\nUid:\t"))
	ids, _, _ = bytes.Cut(ids, []byte("\n"))
	f := bytes.Fields(ids) // real, effective, …
	if len(f) < 2 {
		return ""
	}
	return string(f[1])
}

func isRunningGuard(pid int) bool {
	startMu.Lock()
	defer startMu.Unlock()
	return runningGuards[pid]
}

func hasRunningGuards() bool {
	startMu.Lock()
	defer startMu.Unlock()
	return len(runningGuards) > 0
}

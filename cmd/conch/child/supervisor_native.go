//go:build linux && !portable_supervisor

package child

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// Portable reports whether this binary has the supervisor that tracks only CMD's process group.
const Portable = false

// processTree tracks CMD and all its descendants. It needs no list of them, because the guard and conch adopt every orphan.
type processTree struct {
	guardPID int // tells CMD's guard from those of other commands; 0 in the guard itself, and after its exit
}

func newProcessTree(_, guardPID int) processTree { return processTree{guardPID: guardPID} }

// listMu keeps the goroutines of hundreds of commands from occupying all threads while other goroutines have orders to send.
var listMu sync.Mutex

// list returns the living processes.
func (t *processTree) list() ([]proc, error) {
	listMu.Lock()
	defer listMu.Unlock()
	if t.guardPID != 0 {
		return descendantsOf(t.guardPID), nil
	}
	return descendants(), nil
}

// limitScans does nothing, because list waits for no other process.
func (*processTree) limitScans(int64) {}

type (
	exitHandler = func(pid int, status unix.WaitStatus)
	killOutcome struct{ killed, left bool }
)

// kills combines the calls of kill, because the orphans of all dead guards are children of this process.
var kills batcher[exitHandler, killOutcome]

// kill kills all processes; see killDescendants.
func (*processTree) kill(onExit exitHandler) (killed, left bool) {
	outcome, _ := kills.do(onExit, func(handlers []exitHandler) (o killOutcome, _ error) {
		o.killed, o.left = killDescendants(func(pid int, status unix.WaitStatus) {
			for _, handle := range handlers {
				handle(pid, status)
			}
		})
		return o, nil
	})
	return outcome.killed, outcome.left
}

// hasOrphans reports whether processes remain although this process has no children, which cannot happen to a subreaper.
func (*processTree) hasOrphans() bool { return false }

// adoptOrphans makes this process a child subreaper: the new parent of every descendant whose parent dies.
func adoptOrphans() error {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return fmt.Errorf(
			"the command was not started, because Linux did not let conch track its child processes (PR_SET_CHILD_SUBREAPER): %w", err)
	}
	return nil
}

// guardExecutable returns a path to the running binary that stays valid if an upgrade replaces the file.
func guardExecutable() (string, error) {
	const path = "/proc/self/exe"
	if _, err := os.Stat(path); err != nil {
		return "", errors.New("/proc is not mounted: run mount -t proc proc /proc")
	}
	return path, nil
}

// commandAttributes returns CMD's process attributes, with which the kernel kills CMD when the guard dies.
func commandAttributes(sharedGroup bool) *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: !sharedGroup, Pdeathsig: syscall.SIGKILL}
}

// signalAll sends the signals to CMD's process group, and then to all descendants outside that group.
func (g *guard) signalAll(signals ...unix.Signal) {
	ownGroup := g.running && !g.config.SharedGroup
	if ownGroup {
		for _, sig := range signals {
			g.signalCommand(sig)
		}
	}
	for _, p := range descendants() {
		if !ownGroup || p.group != g.cmdPID {
			for _, sig := range signals {
				_ = p.sendSignal(sig)
			}
		}
	}
}

// handlesSignal reports whether a process is prepared for sig. A program that uses sigwait or signalfd blocks the signal instead
// of catching it.
func handlesSignal(pid int, sig unix.Signal) bool {
	return readSignalMasks(pid, "SigCgt", "SigBlk")&(1<<(sig-1)) != 0
}

// readSignalMasks returns the union of the named signal masks in /proc/PID/status, with one bit per signal. A mask that cannot be read
// counts as empty.
func readSignalMasks(pid int, sets ...string) (union uint64) {
	status, _ := readProcFile("/proc/"+strconv.Itoa(pid)+"/status", nil)
	for line := range strings.Lines(string(status)) {
		if name, value, _ := strings.Cut(line, ":\t"); slices.Contains(sets, name) {
			set, _ := strconv.ParseUint(strings.TrimSpace(value), 16, 64)
			union |= set
		}
	}
	return union
}

// suspendAndWait stops this process, and returns when it is continued.
func suspendAndWait() {
	runtime.LockOSThread() // A signal to the calling thread stops the whole process before the call returns.
	defer runtime.UnlockOSThread()
	_ = unix.Tgkill(os.Getpid(), unix.Gettid(), unix.SIGSTOP)
}

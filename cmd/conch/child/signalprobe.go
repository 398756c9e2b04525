//go:build linux && !portable_supervisor

package child

import (
	"os"
	"runtime"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// probeProgram does nothing until its input ends. It is not conch itself, so that "kill $(pidof conch)" does not reach it.
const probeProgram = "/bin/cat"

// signalProbe is an idle process in the guard's process group and cgroup. It blocks all signals, so a signal to all processes of a
// terminal job or service stays pending, and can be read in /proc. The zero value has no process.
type signalProbe struct {
	pid     int
	input   int    // the descriptor whose closing ends the probe if the guard is killed
	carried uint64 // the signals that reached an earlier probe and have not been consumed, one bit each
}

// startSignalProbe returns the zero value if the probe cannot start, as in a container without probeProgram.
//
// The probe is not a child of the guard's main thread, so /proc lists only the command's processes as that thread's children. A nested
// conch command relies on that list to detect a deadlock.
func startSignalProbe() signalProbe {
	var pipe [2]int
	if unix.Pipe2(pipe[:], unix.O_CLOEXEC) != nil {
		return signalProbe{}
	}
	defer unix.Close(pipe[0])
	var pid int
	started := make(chan error)
	go func() { // The main thread is locked, so this goroutine runs on another thread.
		var err error
		pid, err = startWithBlockedSignals(probeProgram, uintptr(pipe[0]))
		started <- err
	}()
	if err := <-started; err != nil {
		unix.Close(pipe[1])
		return signalProbe{}
	}
	return signalProbe{pid: pid, input: pipe[1]}
}

func startWithBlockedSignals(path string, stdin uintptr) (pid int, err error) {
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		return 0, err
	}
	defer null.Close()
	runtime.LockOSThread() // The process inherits the signal mask of this thread.
	defer runtime.UnlockOSThread()
	var all, previous unix.Sigset_t
	all.Val[0] = ^all.Val[0] // The first word has all standard signals.
	if err := unix.PthreadSigmask(unix.SIG_BLOCK, &all, &previous); err != nil {
		return 0, err
	}
	defer func() { _ = unix.PthreadSigmask(unix.SIG_SETMASK, &previous, nil) }() // The kernel accepts the mask that it returned.
	return syscall.ForkExec(path, []string{path}, &syscall.ProcAttr{Files: []uintptr{stdin, null.Fd(), null.Fd()}})
}

// consume reports whether sig has reached the probe. If so, it replaces the process, because the kernel does not record the repetition
// of a pending signal.
func (p *signalProbe) consume(sig unix.Signal) bool {
	bit := uint64(1) << (sig - 1)
	if p.received()&bit == 0 {
		return false
	}
	next := startSignalProbe()
	next.carried = p.received() &^ bit
	p.stop()
	*p = next
	return true
}

func (p *signalProbe) received() uint64 { return p.carried | readSignalMasks(p.pid, "ShdPnd") }

// isLastProcess reports whether the probe runs, and no process of the command does.
func (p *signalProbe) isLastProcess() bool {
	return p.pid != 0 && !slices.ContainsFunc(descendants(), func(other proc) bool { return other.pid != p.pid })
}

// kill kills the probe, and does not wait for it.
func (p *signalProbe) kill() {
	if p.pid != 0 {
		_ = unix.Kill(p.pid, unix.SIGKILL) // A child exists until it is reaped.
	}
}

// stop kills and reaps the probe, so that it does not count as a process that CMD left behind.
func (p *signalProbe) stop() {
	p.kill()
	for p.pid != 0 {
		if _, err := unix.Wait4(p.pid, nil, 0, nil); err != unix.EINTR {
			p.recordExit(p.pid)
		}
	}
}

// recordExit forgets the probe if it is the process that was reaped, because the kernel may then reuse its ID.
func (p *signalProbe) recordExit(pid int) {
	if pid == p.pid {
		unix.Close(p.input)
		p.pid = 0
	}
}

//go:build linux && !portable_supervisor

package child

import (
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// probeProgram does nothing until its input ends. It is not conch itself, so that "kill $(pidof conch)" does not reach it.
	probeProgram      = "/bin/cat"
	probePollInterval = 5 * time.Millisecond
)

// signalProbe is an idle process in the guard's process group and cgroup. It blocks all signals, so a signal to all processes of a
// terminal job or service stays pending, and can be read in /proc. The zero value has no process and reports no signal.
type signalProbe struct {
	pid      int
	input    int    // the descriptor whose closing ends the probe if the guard is killed
	pending  uint64 // the signals that the probe has received; they are kept after its exit
	consumed uint64 // the signals that consume has reported; the kernel does not record their repetitions
}

// startSignalProbe starts a probe at a terminal or in a service. It returns the zero value elsewhere, or if the probe cannot start, as
// in a container without probeProgram. The caller must be locked to its thread, whose signal mask the probe inherits.
func startSignalProbe(sharedGroup bool) signalProbe {
	var pipe [2]int
	if (!sharedGroup && !inService()) || unix.Pipe2(pipe[:], unix.O_CLOEXEC) != nil {
		return signalProbe{}
	}
	defer unix.Close(pipe[0])
	pid, err := startWithBlockedSignals(probeProgram, uintptr(pipe[0]))
	if err != nil {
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
	var all, previous unix.Sigset_t
	all.Val[0] = ^all.Val[0] // The first word has all standard signals.
	if err := unix.PthreadSigmask(unix.SIG_BLOCK, &all, &previous); err != nil {
		return 0, err
	}
	defer func() { _ = unix.PthreadSigmask(unix.SIG_SETMASK, &previous, nil) }() // The kernel accepts the mask that it returned.
	return syscall.ForkExec(path, []string{path}, &syscall.ProcAttr{Files: []uintptr{stdin, null.Fd(), null.Fd()}})
}

// update reads the signals that have reached the probe.
func (p *signalProbe) update() {
	if p.pid != 0 {
		p.pending, _ = readSignalMasks(p.pid, "ShdPnd") // An unreadable probe reports no signal.
	}
}

// hasReceived reports whether sig has reached the probe, and has not been consumed.
func (p *signalProbe) hasReceived(sig unix.Signal) bool {
	p.update()
	return p.pending&^p.consumed&(1<<(sig-1)) != 0
}

// consume reports whether sig reaches the probe within the timeout. It returns true at most once for each signal.
func (p *signalProbe) consume(sig unix.Signal, timeout time.Duration) bool {
	for end := time.Now().Add(timeout); !p.hasReceived(sig); time.Sleep(probePollInterval) {
		if p.pid == 0 || p.consumed&(1<<(sig-1)) != 0 || time.Until(end) < probePollInterval {
			return false
		}
	}
	p.consumed |= 1 << (sig - 1)
	return true
}

// kill kills the probe, and does not wait for it.
func (p *signalProbe) kill() {
	if p.pid != 0 {
		_ = unix.Kill(p.pid, unix.SIGKILL) // A child exists until it is reaped.
	}
}

// stop kills and reaps the probe, so that it does not count as a process that CMD left behind.
func (p *signalProbe) stop() {
	if p.pid == 0 {
		return
	}
	p.update()
	p.kill()
	for {
		if _, err := unix.Wait4(p.pid, nil, 0, nil); err != unix.EINTR {
			break
		}
	}
	p.recordExit(p.pid)
}

// recordExit forgets the probe if it is the process that was reaped, because the kernel may then reuse its ID.
func (p *signalProbe) recordExit(pid int) {
	if pid == p.pid {
		unix.Close(p.input)
		p.pid = 0
	}
}

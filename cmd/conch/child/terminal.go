//go:build unix

package child

import (
	"os"
	"os/signal"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// hasTerminal reports whether this process has a controlling terminal.
func hasTerminal() bool {
	fd, err := openTerminal()
	if err == nil {
		unix.Close(fd)
	}
	return err == nil
}

// openTerminal opens the controlling terminal, even if standard input is redirected.
func openTerminal() (fd int, err error) {
	return unix.Open("/dev/tty", unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC, 0)
}

// foregroundGroup returns the process group that owns the controlling terminal, or 0 if it is unknown.
func foregroundGroup() int {
	fd, err := openTerminal()
	if err != nil {
		return 0
	}
	defer unix.Close(fd)
	group, err := unix.IoctlGetInt(fd, unix.TIOCGPGRP)
	if err != nil {
		return 0
	}
	return max(group, 0)
}

// setForegroundGroup gives the controlling terminal to a process group.
func setForegroundGroup(group int) error {
	fd, err := openTerminal()
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	signal.Ignore(syscall.SIGTTOU) // SIGTTOU would stop a background process that changes the foreground group.
	defer signal.Reset(syscall.SIGTTOU)
	return unix.IoctlSetPointerInt(fd, unix.TIOCSPGRP, group)
}

// passTerminal moves the terminal between conch's process group and CMD's own group after sig has stopped CMD. It reports
// whether it has handled the stop.
func (r *runner) passTerminal(sig syscall.Signal) (handled bool) {
	if !r.tty || r.sharedGroup {
		return false
	}
	own, foreground := unix.Getpgrp(), foregroundGroup()
	switch wantsTerminal := sig == syscall.SIGTTIN || sig == syscall.SIGTTOU; {
	case wantsTerminal && (foreground == own || foreground == r.cmdPID):
		if setForegroundGroup(r.cmdPID) != nil {
			return false
		}
		r.forwardSignal(syscall.SIGCONT)
		return true
	case sig == syscall.SIGTSTP && foreground == r.cmdPID:
		// Ctrl-Z has reached only CMD. Repeat it for the job that the shell knows, which includes conch.
		_ = setForegroundGroup(own)
		_ = unix.Kill(-own, sig)
		return true
	}
	return false
}

// restoreTerminal gives the terminal back to conch's process group if CMD's own group has it, or a group that no longer exists.
// The latter happens if the command was a shell, and was killed before it could hand the terminal back.
func (r *runner) restoreTerminal() {
	own, foreground := unix.Getpgrp(), foregroundGroup()
	passed := !r.sharedGroup && foreground == r.cmdPID
	if foreground == 0 || (!passed && unix.Kill(-foreground, 0) != unix.ESRCH) {
		return
	}
	_ = setForegroundGroup(own)
	if passed && r.cmdSignaled && r.result.Code == 128+int(syscall.SIGINT) && !slices.Contains(r.forwarded, syscall.SIGINT) {
		_ = unix.Kill(-own, syscall.SIGINT) // Ctrl-C has reached only CMD, but must also stop the script that started conch.
	}
}

// underJobControl reports whether a shell could continue conch after a stop. Such a shell is an ancestor in the same session,
// but outside conch's process group. Without one, the kernel also ignores Ctrl-Z.
func underJobControl() bool {
	group := unix.Getpgrp()
	session, err := unix.Getsid(0)
	if err != nil {
		return false
	}
	for pid := os.Getppid(); pid > 0; {
		p, ok := findProcess(pid)
		if !ok {
			return false
		}
		if p.group != group {
			theirs, err := unix.Getsid(pid)
			return err == nil && theirs == session
		}
		pid = p.parent
	}
	return false
}

// Suspend stops this process as Ctrl-Z does, if a shell could continue it.
func Suspend() {
	if underJobControl() {
		_ = unix.Kill(os.Getpid(), unix.SIGSTOP)
	}
}

//go:build unix

package child

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Signals maps signal names without the SIG prefix to the signals that a user can choose to send to a command.
var Signals = map[string]syscall.Signal{
	"INT": syscall.SIGINT, "TERM": syscall.SIGTERM, "HUP": syscall.SIGHUP, "QUIT": syscall.SIGQUIT,
	"USR1": syscall.SIGUSR1, "USR2": syscall.SIGUSR2,
}

// Suspends reports whether sig is SIGTSTP, which Ctrl-Z sends.
func Suspends(sig os.Signal) bool { return sig == syscall.SIGTSTP }

// orphaned reports whether the process that started conch has exited. starter is the parent ID that conch saw first. Unless it
// is a session leader, a process inherits the session of its original parent, so a parent in another session must have adopted
// it.
func orphaned(starter int) bool {
	if os.Getppid() != starter {
		return true
	}
	session, err := unix.Getsid(0)
	if err != nil || session == os.Getpid() || starter == 0 {
		return false
	}
	theirs, err := unix.Getsid(starter)
	return err == nil && theirs != session
}

var (
	// programSignals mean nothing to conch, but servers and their managers use them. Apache and gunicorn stop their workers on SIGWINCH,
	// and systemd's watchdog sends SIGABRT.
	programSignals = []syscall.Signal{syscall.SIGALRM, syscall.SIGABRT, syscall.SIGWINCH}
	// terminalAccessSignals stop a background job that uses its terminal. Without a terminal, they change gunicorn's number of workers.
	terminalAccessSignals = []syscall.Signal{syscall.SIGTTIN, syscall.SIGTTOU}
)

// ListenAsProgram is like Listen, for a conch process that stands in for its command. It receives more signals.
func ListenAsProgram() (signals <-chan os.Signal, stop func()) {
	list := append(forwarded(), programSignals...)
	if !hasTerminal() {
		list = append(list, terminalAccessSignals...)
	}
	return listenTo(list)
}

// forwarded returns the signals that conch forwards to CMD's process group.
func forwarded() []syscall.Signal {
	return []syscall.Signal{
		syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT,
		syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGTSTP, syscall.SIGCONT,
	}
}

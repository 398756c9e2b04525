package child

import (
	"os"
	"os/signal"
	"syscall"
	"time"
)

// parentPollInterval is how often conch checks that its parent process is still running.
const parentPollInterval = 500 * time.Millisecond

// Listen starts receiving the signals that Run forwards to CMD, until stop is called. If SIGHUP or SIGINT was ignored when conch
// started, as under nohup(1), it stays ignored, in CMD too. The Go runtime does not report that for other signals.
//
// Until stop is called, a write to a closed standard output or error fails instead of killing conch and CMD.
func Listen() (signals <-chan os.Signal, stop func()) { return listenTo(forwarded()) }

func listenTo(list []syscall.Signal) (signals <-chan os.Signal, stop func()) {
	c, pipes := notifyOf(list), make(chan os.Signal, 1)
	if !signal.Ignored(syscall.SIGPIPE) {
		signal.Notify(pipes, syscall.SIGPIPE) // Handle SIGPIPE instead of ignoring it, because CMD would inherit an ignored signal.
	}
	return c, func() {
		signal.Stop(c)
		signal.Stop(pipes)
	}
}

func notifyOf(list []syscall.Signal) chan os.Signal {
	c := make(chan os.Signal, 64)
	for _, s := range list {
		if !signal.Ignored(s) {
			signal.Notify(c, s)
		}
	}
	return c
}

// ListenForStarter is like Listen, but also delivers SIGHUP when the parent process exits. It is for conch without a command,
// which is useful only to its parent. The parent is not watched if SIGHUP is ignored, or if process 1 started conch as a
// service.
func ListenForStarter() (signals <-chan os.Signal, stop func()) {
	c := notifyOf(forwarded())
	done := make(chan struct{})
	if starter := os.Getppid(); !signal.Ignored(syscall.SIGHUP) && (starter > 1 || orphaned(starter)) {
		go func() { // This goroutine ends when stop is called.
			ticker := time.NewTicker(parentPollInterval)
			defer ticker.Stop()
			for !orphaned(starter) {
				select {
				case <-ticker.C:
				case <-done:
					return
				}
			}
			select {
			case c <- syscall.SIGHUP:
			case <-done:
			}
		}()
	}
	return c, func() {
		signal.Stop(c)
		close(done)
	}
}

// isTerminating reports whether a signal asks a process to exit.
func isTerminating(sig syscall.Signal) bool {
	switch sig {
	case syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT:
		return true
	}
	return false
}

package app

import (
	"os"
	"os/signal"
	"syscall"
)

// delayFatalSignals keeps SIGINT, SIGTERM and SIGHUP from killing the process until release is called, which then raises the
// signal again. Meanwhile a write to a closed pipe fails, instead of killing the process.
func delayFatalSignals() (release func()) {
	fatal, brokenPipes := make(chan os.Signal, 1), make(chan os.Signal, 1)
	for _, s := range []os.Signal{os.Interrupt, syscall.SIGTERM, syscall.SIGHUP} {
		if !signal.Ignored(s) {
			signal.Notify(fatal, s)
		}
	}
	if !signal.Ignored(syscall.SIGPIPE) {
		signal.Notify(brokenPipes, syscall.SIGPIPE)
	}
	return func() {
		signal.Stop(brokenPipes)
		signal.Stop(fatal)
		select {
		case s := <-fatal:
			if self, err := os.FindProcess(os.Getpid()); err == nil && self.Signal(s) != nil {
				_ = self.Kill() // Windows cannot send other signals
			}
		default:
		}
	}
}

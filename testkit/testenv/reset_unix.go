//go:build unix

package testenv

import (
	"os"
	"os/signal"
	"syscall"
)

// resetProcess resets the umask. For child processes, resetProcess also restores the signals that nohup and shells ignore
// in background jobs. This process continues to ignore the signals.
func resetProcess() {
	syscall.Umask(0o022)
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGINT} { // The Go runtime resets the other signals.
		if signal.Ignored(s) {
			signal.Notify(make(chan os.Signal, 1), s) // A signal with a handler here has its default action in a child.
		}
	}
}

//go:build unix

package supervisor

import (
	"os"
	"syscall"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/run"
)

// runAlone replaces this process by the program. It returns only if that fails.
func runAlone(path string, cmd []string) error {
	return run.WithStartExitCode(&child.StartError{Path: path, Err: syscall.Exec(path, cmd, os.Environ()).(syscall.Errno)})
}

//go:build unix

package child

import (
	"os/user"
	"time"

	"golang.org/x/sys/unix"
)

// proc is an entry of the system's process table.
type proc struct {
	pid, parent, group int
	zombie, stopped    bool
	name               string

	// Only /proc provides this field.
	startTicks string // start time in clock ticks since boot; distinguishes the process from a later one with the same ID
}

// user returns the name of p's effective user, or the numeric ID if it has no name.
func (p proc) user() string {
	id := effectiveUserID(p.pid)
	if u, err := user.LookupId(id); err == nil {
		return u.Username
	}
	return id
}

// unkillableTimeout is how long a process may survive SIGKILL before it counts as unkillable. The kernel does not interrupt a
// system call that waits for a disk or a file server.
const unkillableTimeout = time.Second

// exitCode converts a wait status to an exit code as a shell does: 128+n for signal n.
func exitCode(status unix.WaitStatus) int {
	if status.Signaled() {
		return 128 + int(status.Signal())
	}
	return status.ExitStatus()
}

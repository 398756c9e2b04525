//go:build linux && !portable_supervisor

package child

import (
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// mayExecuteWill reports whether the will applies once the guard has killed all descendants. It must be called before they are killed,
// because the client of a daemon leaves no trace. The command is stopped first, so a long list lets no work continue.
func (g *guard) mayExecuteWill() bool {
	if len(g.will.Args) == 0 || g.lost || g.result.HadDaemonClient {
		return false
	}
	g.signalCommand(unix.SIGSTOP)
	unstoppable, err := g.tree.listUnstoppable(false)
	return err == nil && len(unstoppable) == 0
}

// adoptWill gives this process the arguments and the environment of w. It closes the descriptors that conch has inherited, because
// their readers wait for the end of all writers.
func adoptWill(w Will) {
	for _, fd := range listIDs("/proc/self/fd") {
		if flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0); err == nil && flags&unix.FD_CLOEXEC == 0 && fd > unix.Stderr {
			unix.Close(fd)
		}
	}
	if null, err := unix.Open(os.DevNull, unix.O_RDWR, 0); err == nil {
		for fd := range unix.Stderr + 1 {
			_ = unix.Dup3(null, fd, 0) // A reader then waits a moment longer.
		}
	}
	os.Clearenv()
	for _, entry := range w.Env {
		name, value, _ := strings.Cut(entry, "=")
		_ = os.Setenv(name, value) // No setting has an invalid name.
	}
	os.Args = append([]string{"conch"}, w.Args...)
}

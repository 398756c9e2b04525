//go:build linux && !portable_supervisor

package child

import (
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"
)

// TestAllThatAreDeadAreReapedAtOnce checks that one call of reapDead reaps all dead processes. When hundreds of processes
// are killed, the process list is then read once for many exits, not once for each.
func TestAllThatAreDeadAreReapedAtOnce(t *testing.T) {
	start := func(args ...string) int {
		cmd := exec.Command(args[0], args[1:]...)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		pid := cmd.Process.Pid
		_ = cmd.Process.Release() // reaped below
		return pid
	}
	c := &conchProcess{t: t, dir: t.TempDir()} // only needed for waitUntil
	lives := start("sleep", "1000")
	dead := make(map[int]bool)
	for range 20 {
		dead[start("sh", "-c", "exit 3")] = true
	}
	for pid := range dead {
		c.waitUntil("it is dead", func() bool { return processState(pid) == "Z" })
	}
	reap := func() (n int, left bool) {
		_, left = reapDead(func(pid int, status unix.WaitStatus) {
			n++
			if dead[pid] && status.ExitStatus() != 3 {
				t.Errorf("process %d ended with %v, want 3", pid, status)
			}
			delete(dead, pid)
		})
		return n, left
	}
	if n, left := reap(); n != 20 || len(dead) > 0 || !left {
		t.Errorf("reaped %d, left %t, want 20 and one that lives", n, left)
	}
	if err := unix.Kill(lives, unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	c.waitUntil("all are reaped", func() bool {
		_, left := reap()
		return !left
	})
	if isAlive(lives) || len(dead) > 0 {
		t.Errorf("process %d lives, or others were not reaped: %v", lives, dead)
	}
}

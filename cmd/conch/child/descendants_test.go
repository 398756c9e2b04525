//go:build linux && !portable_supervisor

package child

import (
	"fmt"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"
)

// TestAllZombieProcessesAreReapedInOnePass checks that one call of reapDead reaps all dead processes. When hundreds of processes
// are killed, the process list is then read once for many exits, not once for each.
func TestAllZombieProcessesAreReapedInOnePass(t *testing.T) {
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
		c.waitUntil(fmt.Sprintf("process %d is a zombie", pid), func() bool { return processState(pid) == "Z" })
	}
	reap := func() (n int, left bool) {
		_, left = reapDead(func(pid int, status unix.WaitStatus) {
			n++
			if dead[pid] && status.ExitStatus() != 3 {
				t.Errorf("process %d ended with exit code %d (wait status %v), want exit code 3", pid, status.ExitStatus(), status)
			}
			delete(dead, pid)
		})
		return n, left
	}
	n, left := reap()
	if n != 20 {
		t.Errorf("reapDead reaped %d processes, want 20", n)
	}
	if len(dead) > 0 {
		t.Errorf("reapDead skipped the dead processes %v, want none skipped", dead)
	}
	if !left {
		t.Error("reapDead reports that no process remains, although one is still running")
	}
	if err := unix.Kill(lives, unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	c.waitUntil("all processes are reaped", func() bool {
		_, left := reap()
		return !left
	})
	if isAlive(lives) || len(dead) > 0 {
		t.Errorf("isAlive(%d) = %t after SIGKILL and the unreaped processes are %v, want false and none", lives, isAlive(lives), dead)
	}
}

//go:build linux && !portable_supervisor

package child

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/conch-lock/conch/testkit/testenv"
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
	reapDead(func(int, unix.WaitStatus) {})    // This process may have adopted the orphans of earlier tests.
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

// The guard of a command with two processes must not read a file for each process of the machine.
func TestStoppingCommandDoesNotReadUnrelatedProcesses(t *testing.T) {
	const unrelated = 300
	others := startConch(t, `for i in $(seq `+itoa(unrelated)+`); do sleep 1000 & done; echo $$ >> pids; wait`)
	others.waitForPIDs(1)
	c := startConch(t, `setsid sh -c 'echo $$ >> pids; exec sleep 1000' & trap '' TERM; echo $$ >> pids; exec sleep 1000`)
	pids, guard := c.waitForPIDs(2), c.guardPID()
	countReads := func() (reads int) {
		text, _ := os.ReadFile("/proc/" + itoa(guard) + "/io")
		_, counter, _ := strings.Cut(string(text), "syscr:")
		if _, err := fmt.Sscan(counter, &reads); err != nil {
			testenv.SkipMissing(t, "the kernel does not count the reads of a process")
		}
		return reads
	}
	before := countReads()
	c.loseLock()
	c.waitUntil("the detached process has exited", func() bool { return !isAlive(pids[0]) || !isAlive(pids[1]) })
	if reads := countReads() - before; reads >= unrelated {
		t.Errorf("the guard made %d reads to stop two processes, want fewer than the %d unrelated processes", reads, unrelated)
	}
}

func TestWalkAndFullScanFindSameDescendants(t *testing.T) {
	c := startConch(t, `(setsid sleep 1000 & echo $! >> pids); sleep 1000 & echo $! >> pids; echo $$ >> pids; wait`)
	want, guard := slices.Sorted(slices.Values(c.waitForPIDs(3))), c.guardPID()
	for name, list := range map[string]func(int) []proc{"descendantsOf": descendantsOf, "scanDescendants": scanDescendants} {
		var got []int
		for _, p := range list(guard) {
			got = append(got, p.pid)
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("%s found the processes %v, want %v", name, got, want)
		}
	}
}

//go:build linux

package child

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// countSIGTERMScript appends a line to the file "heard" for every SIGTERM that the script receives.
const countSIGTERMScript = `trap 'echo x >> heard' TERM; echo $$ >> pids; while [ ! -e end ]; do read x <> /dev/null; done; exit 7`

func terminateProcesses(t *testing.T, pids ...int) {
	t.Helper()
	for _, pid := range pids {
		if err := unix.Kill(pid, unix.SIGTERM); err != nil {
			t.Fatal(err)
		}
	}
}

// awaitDescendant waits until a process with the given name runs under conch, and returns its ID.
func awaitDescendant(t *testing.T, conch int, name string) int {
	t.Helper()
	for end := time.Now().Add(waitTimeout); time.Now().Before(end); time.Sleep(2 * time.Millisecond) {
		byParent := processesByParent()
		for queue := []int{conch}; len(queue) > 0; queue = queue[1:] {
			for _, p := range byParent[queue[0]] {
				if p.name == name {
					return p.pid
				}
				queue = append(queue, p.pid)
			}
		}
	}
	t.Fatalf("timed out after %v waiting until %s runs under conch", waitTimeout, name)
	return 0
}

// terminateTwice runs countSIGTERMScript, and sends conch two SIGTERMs in quick succession. It starts again if a busy machine has
// delayed the sender, because signals that are far apart are not duplicates.
func terminateTwice(t *testing.T) *conchProcess {
	t.Helper()
	for end := time.Now().Add(waitTimeout); time.Now().Before(end); {
		c := startConch(t, countSIGTERMScript, "INVOCATION_ID=1")
		c.waitForPIDs(1)
		c.guardPID()
		began := time.Now()
		terminateProcesses(t, c.cmd.Process.Pid, c.cmd.Process.Pid)
		if time.Since(began) < duplicateSignalWindow/4 {
			return c
		}
		c.createFile("end")
		c.waitForExit()
	}
	t.Fatalf("the machine was too busy for %v to send signals in quick succession", waitTimeout)
	return nil
}

// TestDuplicateSIGTERMReachesCommandOnlyOnce covers timeout(1), which signals conch twice.
func TestDuplicateSIGTERMReachesCommandOnlyOnce(t *testing.T) {
	c := terminateTwice(t)
	c.waitUntil("the command has received SIGTERM", func() bool { return c.readFile("heard") != "" })
	time.Sleep(2 * broadcastTimeout) // A duplicate signal would arrive within this time.
	c.createFile("end")
	if code, _ := c.waitForExit(); code != 7 || c.readFile("heard") != "x\n" {
		t.Errorf("got exit code %d and the signal log %q, want 7 and one line for one SIGTERM", code, c.readFile("heard"))
	}
}

// TestSignalToConchAndSupervisorReachesCommand covers kill $(pidof conch), which signals conch and the guard but not the command. The
// first such signal must reach the command.
func TestSignalToConchAndSupervisorReachesCommand(t *testing.T) {
	const script = `trap 'echo cleaned up; exit 7' TERM; echo ready; while :; do read x <> /dev/null; done`
	for name, env := range map[string][]string{"plain": nil, "in a service": {"INVOCATION_ID=1"}} {
		t.Run(name, func(t *testing.T) {
			c := startConch(t, script, env...)
			c.waitUntil("the command has a handler", func() bool { return c.readFile("stdout") != "" })
			// The guard is signaled first, as with pidof, because the guard may exit once conch has received the signal.
			terminateProcesses(t, c.guardPID(), c.cmd.Process.Pid)
			if code, _ := c.waitForExit(); code != 7 {
				t.Errorf("the exit code after SIGTERM is %d, want 7", code)
			}
		})
	}
	t.Run("at a terminal", func(t *testing.T) {
		s := startOnTerminal(t, "/proc/self/exe", "/bin/sh", "-c", script)
		s.waitForText("ready")
		terminateProcesses(t, awaitDescendant(t, s.cmd.Process.Pid, guardName), s.cmd.Process.Pid)
		s.waitForText("result: code=7")
	})
}

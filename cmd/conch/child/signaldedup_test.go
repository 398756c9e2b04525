//go:build linux

package child

import (
	"os"
	"strings"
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

// awaitSleeper waits until sleep(1) has run under conch long enough for the guard to see that sleep started before any
// later signal.
func awaitSleeper(t *testing.T, conch int) {
	t.Helper()
	awaitDescendant(t, conch, "sleep")
	time.Sleep(50 * time.Millisecond)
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

// startAndTerminate runs countSIGTERMScript in a service, and sends SIGTERM to the selected processes in quick succession. It starts
// again if a busy machine has delayed the sender, because signals that are far apart are not duplicates.
func startAndTerminate(t *testing.T, to func(conch, guard, command int) []int) *conchProcess {
	t.Helper()
	for end := time.Now().Add(waitTimeout); time.Now().Before(end); {
		c := startConch(t, countSIGTERMScript, "INVOCATION_ID=1")
		pids := to(c.cmd.Process.Pid, c.guardPID(), c.waitForPIDs(1)[0])
		began := time.Now()
		terminateProcesses(t, pids...)
		if time.Since(began) < duplicateSignalWindow/4 {
			return c
		}
		c.createFile("end")
		c.waitForExit()
	}
	t.Fatalf("the machine was too busy for %v to send signals in quick succession", waitTimeout)
	return nil
}

// TestDuplicateSIGTERMReachesCommandOnlyOnce checks that the command receives a signal only once, although stopping a service signals every
// process, and timeout(1) signals conch twice.
func TestDuplicateSIGTERMReachesCommandOnlyOnce(t *testing.T) {
	for name, to := range map[string]func(conch, guard, command int) []int{
		"every process": func(conch, guard, command int) []int { return []int{conch, guard, command} },
		"conch twice":   func(conch, _, _ int) []int { return []int{conch, conch} },
	} {
		t.Run(name, func(t *testing.T) {
			if name == "every process" {
				requireNative(t, "does not detect signals from systemd")
			}
			c := startAndTerminate(t, to)
			c.waitUntil("the command has received SIGTERM", func() bool { return c.readFile("heard") != "" })
			time.Sleep(2 * broadcastWindowAfter) // A duplicate signal would arrive within this time.
			c.createFile("end")
			if code, _ := c.waitForExit(); code != 7 || c.readFile("heard") != "x\n" {
				t.Errorf("got exit code %d and the signal log %q, want 7 and one line for one SIGTERM", code, c.readFile("heard"))
			}
		})
	}
}

// TestSignalToConchAndSupervisorReachesCommand covers kill $(pidof conch), which signals conch and the guard but not the command. The
// signal must still reach the command.
func TestSignalToConchAndSupervisorReachesCommand(t *testing.T) {
	for name, script := range map[string]string{
		"with a child":     `trap 'exit 7' TERM; sleep 1000 & wait`,
		"without handlers": `exec sleep 1000`,
	} {
		t.Run(name, func(t *testing.T) {
			c := startConch(t, script)
			awaitSleeper(t, c.cmd.Process.Pid)
			// The guard is signaled first, as with pidof, because the guard may exit once conch has received the signal.
			terminateProcesses(t, c.guardPID(), c.cmd.Process.Pid)
			if code, _ := c.waitForExit(); code != 7 && code != 143 {
				t.Errorf("the exit code after SIGTERM is %d, want 7 or 143", code)
			}
		})
	}
	t.Run("handler without children", func(t *testing.T) {
		t.Setenv("INVOCATION_ID", "") // This restores the variable when the test ends.
		os.Unsetenv("INVOCATION_ID")
		c := startConch(t, countSIGTERMScript)
		c.waitForPIDs(1)
		terminateProcesses(t, c.cmd.Process.Pid, c.guardPID())
		c.waitUntil("the command has received SIGTERM", func() bool { return c.readFile("heard") != "" })
		c.createFile("end")
		c.waitForExit()
	})
	t.Run("handler without children in a service", func(t *testing.T) {
		c := startConch(t, `trap 'echo x > continued' CONT; `+countSIGTERMScript, "INVOCATION_ID=1")
		c.waitForPIDs(1)
		terminateProcesses(t, c.cmd.Process.Pid, c.guardPID())
		// The window for duplicates starts when the guard handles the signal, which can be late on a busy machine. conch sends
		// SIGCONT along the same path after every SIGTERM, and SIGCONT is never suppressed.
		c.waitUntil("the command has received SIGCONT", func() bool { return c.readFile("continued") != "" })
		time.Sleep(broadcastWindowBefore + 2*broadcastWindowAfter)
		terminateProcesses(t, c.cmd.Process.Pid, c.guardPID())
		c.waitUntil("the command has received the repeated SIGTERM", func() bool { return c.readFile("heard") != "" })
		c.createFile("end")
		if code, _ := c.waitForExit(); code != 7 {
			t.Errorf("the exit code is %d, want 7", code)
		}
	})
	t.Run("at a terminal", func(t *testing.T) {
		s := startOnTerminal(t, "/proc/self/exe", "/bin/sh", "-c", `trap 'echo cleaned up; exit 7' TERM; sleep 1000 & echo ready; wait`)
		s.waitForText("ready")
		awaitSleeper(t, s.cmd.Process.Pid)
		for _, p := range processesByParent()[s.cmd.Process.Pid] {
			terminateProcesses(t, p.pid, s.cmd.Process.Pid)
		}
		s.waitForText("result: code=7")
		if n := strings.Count(s.output(), "cleaned up"); n != 1 {
			t.Errorf("the SIGTERM handler ran %d times, want 1", n)
		}
	})
}

//go:build linux && !portable_supervisor

package child

import (
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conch-lock/conch/testkit/bubble"
)

// handleOnceScript removes its handlers when the first signal arrives, as Node's process.once does, so a duplicate kills it.
// It does that with exec, because dash still catches SIGINT after "trap - INT".
const handleOnceScript = `trap 'exec tail -f /dev/null' INT TERM; echo ready; while :; do sleep 0.01; done`

func awaitProbe(t *testing.T, conch int) int {
	t.Helper()
	return awaitDescendant(t, conch, "cat")
}

func TestCtrlCDoesNotKillCommandThatRemovesItsHandler(t *testing.T) {
	for name, delay := range map[string]time.Duration{"idle machine": 0, "conch is late": time.Second} {
		t.Run(name, func(t *testing.T) {
			s := startOnTerminal(t, "/proc/self/exe", "/bin/sh", "-c", handleOnceScript)
			signalConch := func(sig unix.Signal) {
				if err := s.cmd.Process.Signal(sig); err != nil {
					t.Fatalf("sending %v to conch: %v; the terminal shows:\n%s", sig, err, s.output())
				}
			}
			s.waitForText("ready")
			awaitProbe(t, s.cmd.Process.Pid)
			signalConch(unix.SIGSTOP) // The command must react before the guard does.
			s.typeKeys("\x03")
			awaitDescendant(t, s.cmd.Process.Pid, "tail")
			time.Sleep(delay)
			signalConch(unix.SIGCONT)
			time.Sleep(2 * broadcastTimeout) // A duplicate signal would arrive within this time.
			signalConch(unix.SIGTERM)
			s.waitForText("left=")
			if want := "result: code=143 lost=false killed=false guard-died=false left=0"; !strings.Contains(s.output(), want) {
				t.Errorf("the terminal shows %q, want %q", s.output(), want)
			}
		})
	}
}

func TestServiceStopDoesNotKillCommandThatRemovesItsHandler(t *testing.T) {
	c := startConch(t, "echo $$ >> pids; "+handleOnceScript, "INVOCATION_ID=1")
	command, guard, probe := c.waitForPIDs(1)[0], c.guardPID(), awaitProbe(t, c.cmd.Process.Pid)
	c.waitUntil("the command has a handler", func() bool { return c.readFile("stdout") != "" })
	terminateProcesses(t, command)
	awaitDescendant(t, c.cmd.Process.Pid, "tail")
	terminateProcesses(t, probe, guard, c.cmd.Process.Pid)
	time.Sleep(2 * broadcastTimeout) // A duplicate signal would arrive within this time.
	if !isAlive(command) {
		t.Fatal("the command was killed, want it to receive only one SIGTERM")
	}
	c.loseLock()
	c.waitForExit()
}

// TestServiceStopReachesChildOfDeadShellOnce covers a shell that dies from the signal before conch forwards it.
func TestServiceStopReachesChildOfDeadShellOnce(t *testing.T) {
	c := startConch(t, `echo $$ >> pids; sh -c "$SCRIPT"; true`,
		"SCRIPT=echo $$ >> pids; "+handleOnceScript, "INVOCATION_ID=1", "CHILD_LEFTOVERS=wait")
	pids, guard, probe := c.waitForPIDs(2), c.guardPID(), awaitProbe(t, c.cmd.Process.Pid)
	c.waitUntil("the child has a handler", func() bool { return c.readFile("stdout") != "" })
	terminateProcesses(t, pids[0], pids[1])
	awaitDescendant(t, c.cmd.Process.Pid, "tail")
	c.waitUntilDead(pids[0])
	terminateProcesses(t, probe, guard, c.cmd.Process.Pid)
	time.Sleep(2 * broadcastTimeout) // A duplicate signal would arrive within this time.
	if !isAlive(pids[1]) {
		t.Fatal("the child was killed, want it to receive only one SIGTERM")
	}
	c.loseLock()
	c.waitForExit()
}

// countSignalsScript prints the number of each SIGINT. It prints "synced" for SIGUSR2, which takes the same path as a duplicate would.
const countSignalsScript = `trap 'n=$((n + 1)); echo "heard $n"' INT; trap 'echo "synced at $n"' USR2; trap 'exit 7' TERM
	echo ready; while :; do sleep 0.01; done`

// pressCtrlC presses the key for the nth time, and checks that countSignalsScript has received n signals.
func (s *terminalProcess) pressCtrlC(n int) {
	s.t.Helper()
	s.typeKeys("\x03")
	s.waitForText("heard " + itoa(n))
	if err := s.cmd.Process.Signal(unix.SIGUSR2); err != nil {
		s.t.Fatal(err)
	}
	s.waitForText("synced at " + itoa(n))
}

func TestRepeatedCtrlCReachesCommandOnceEachTime(t *testing.T) {
	s := startOnTerminal(t, "/proc/self/exe", "/bin/sh", "-c", countSignalsScript)
	s.waitForText("ready")
	awaitProbe(t, s.cmd.Process.Pid)
	for n := 1; n <= 3; n++ {
		s.pressCtrlC(n)
	}
}

func TestWithoutProbeOnlyTerminalKeysAreNotForwarded(t *testing.T) {
	s := startOnTerminal(t, "/proc/self/exe", "/bin/sh", "-c", countSignalsScript)
	s.waitForText("ready")
	probe := awaitProbe(t, s.cmd.Process.Pid)
	if err := unix.Kill(probe, unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(waitTimeout); processState(probe) != ""; time.Sleep(2 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the guard did not reap the killed probe")
		}
	}
	s.pressCtrlC(1)
	terminateProcesses(t, awaitDescendant(t, s.cmd.Process.Pid, guardName), s.cmd.Process.Pid)
	s.waitForText("result: code=7")
}

func TestGuardWithoutProbeForwardsSignalWithoutWaiting(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		began := time.Now()
		(&guard{config: &startConfig{}}).wasBroadcast(unix.SIGTERM)
		if waited := time.Since(began); waited != 0 {
			t.Errorf("the guard waited for %v of virtual time, want 0", waited)
		}
	})
}

func TestWithinCgroups(t *testing.T) {
	const service = "1:cpu:/\n0::/system/job\n"
	for inner, want := range map[string]bool{
		service:                                true,
		"1:cpu:/slow\n0::/system/job/worker\n": true,
		"1:cpu:/\n0::/system/job2\n":           false,
		"1:cpu:/\n0::/user\n":                  false,
		"":                                     false,
	} {
		if got := withinCgroups(inner, service); got != want {
			t.Errorf("withinCgroups(%q, %q) = %t, want %t", inner, service, got, want)
		}
	}
}

// TestSignalToProbeAloneHidesNoSignal covers "killall cat".
func TestSignalToProbeAloneHidesNoSignal(t *testing.T) {
	for _, sig := range []unix.Signal{unix.SIGTERM, unix.SIGKILL} {
		t.Run(sig.String(), func(t *testing.T) {
			c := startConch(t, "exec sleep 1000", "INVOCATION_ID=1")
			if err := unix.Kill(awaitProbe(t, c.cmd.Process.Pid), sig); err != nil {
				t.Fatal(err)
			}
			c.sendSignal(unix.SIGTERM)
			if code, _ := c.waitForExit(); code != 143 {
				t.Errorf("the exit code is %d, want 143", code)
			}
		})
	}
}

func TestProbeEndsBeforeSIGKILLIsDue(t *testing.T) {
	c := startConch(t, `trap '' TERM; echo $$ >> pids; while [ ! -e end ]; do sleep 0.01; done; exit 7`, "INVOCATION_ID=1")
	c.waitForPIDs(1)
	probe := awaitProbe(t, c.cmd.Process.Pid)
	c.loseLock()
	c.waitUntilDead(probe)
	c.createFile("end")
	if code, _ := c.waitForExit(); code != 7 {
		t.Errorf("the exit code is %d, want 7", code)
	}
}

func TestProbeEndsWithTheCommand(t *testing.T) {
	for name, end := range map[string]func(*conchProcess){
		"command exits": func(c *conchProcess) { c.createFile("end") },
		"lock is lost":  func(c *conchProcess) { c.loseLock() },
		"conch and the guard are killed": func(c *conchProcess) {
			guard := c.guardPID()
			c.sendSignal(unix.SIGSTOP)
			_ = unix.Kill(guard, unix.SIGKILL)
			c.sendSignal(unix.SIGKILL)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := startConch(t, "while [ ! -e end ]; do sleep 0.01; done", "INVOCATION_ID=1", "CHILD_LEFTOVERS=wait")
			probe := awaitProbe(t, c.cmd.Process.Pid)
			end(c)
			if _, result := c.waitForExit(); strings.Contains(result, "killed=true") {
				t.Errorf("the result is %q, want no process that had to be killed", result)
			}
			c.waitUntilDead(probe)
		})
	}
}

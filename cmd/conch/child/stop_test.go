//go:build linux

package child

import (
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestSIGKILLAfterLockLossComesEarlyIfGracePeriodIsShort checks that SIGKILL is sent before KillAfter has elapsed if the cell would grant
// the lock to the next holder earlier.
func TestSIGKILLAfterLockLossComesEarlyIfGracePeriodIsShort(t *testing.T) {
	c := startConch(t, `trap '' TERM; echo $$ >> pids; while :; do sleep 0.01; done`, "CHILD_GRACE=50ms")
	pids := c.waitForPIDs(1)
	c.loseLock()
	if _, result := c.waitForExit(); !strings.Contains(result, "lost=true killed=true") {
		t.Errorf("the result is %q, want lost=true killed=true", result)
	}
	c.waitUntilDead(pids...)
}

// TestSupervisorResumedAfterKillDeadlineSendsSIGKILLAtOnce checks that the time for SIGKILL counts from the deadline. A guard that was
// paused beyond that time must not give the command another full KillAfter.
func TestSupervisorResumedAfterKillDeadlineSendsSIGKILLAtOnce(t *testing.T) {
	c := startConch(t, `trap '' TERM; echo $$ >> pids; while :; do sleep 0.01; done`, "CHILD_ROLLING=2s", "CHILD_GRACE=50ms")
	pids := c.waitForPIDs(1)
	guard := c.guardPID()
	c.sendSignal(unix.SIGSTOP)
	if err := unix.Kill(guard, unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	time.Sleep(2100 * time.Millisecond) // The deadline has to pass, and there is no event to wait for.
	if !isAlive(pids[0]) {
		t.Fatal("the command exited while conch and its supervisor process were suspended, want it still running")
	}
	if err := unix.Kill(guard, unix.SIGCONT); err != nil {
		t.Fatal(err)
	}
	c.waitUntilDead(pids...)
	c.sendSignal(unix.SIGCONT)
	c.waitForExit()
}

func TestAwaitLeftoversWaitsForBackgroundChildren(t *testing.T) {
	c := startConch(t, `sh -c 'echo $$ >> pids; while [ ! -e end ]; do sleep 0.01; done; echo done > tail' & exit 3`,
		"CHILD_LEFTOVERS=wait")
	pids := c.waitForPIDs(1)
	time.Sleep(LeftoverGrace + 100*time.Millisecond) // longer than the usual grace period for leftover processes
	if !isAlive(pids[0]) {
		t.Error("the leftover process ended after the usual grace period, want conch to wait for it")
	}
	c.createFile("end")
	if code, result := c.waitForExit(); code != 3 || !strings.Contains(result, "left=0") {
		t.Errorf("got exit code %d and result %q, want 3 and left=0", code, result)
	}
	if c.readFile("tail") == "" {
		t.Error("the leftover process did not write its file before conch exited")
	}
}

// TestLockLossOrSignalEndsWaitForBackgroundChildren checks that the wait for leftover processes ends in the same ways as the command:
// when the lock is lost, or on a signal.
func TestLockLossOrSignalEndsWaitForBackgroundChildren(t *testing.T) {
	daemon := detachPrefix + `sh -c 'echo $$ >> pids; exec sleep 1000' & exit 0`
	c := startConch(t, daemon, "CHILD_LEFTOVERS=wait")
	pids := c.waitForPIDs(1)
	c.loseLock()
	if _, result := c.waitForExit(); !strings.Contains(result, "lost=true") {
		t.Errorf("the result is %q, want lost=true", result)
	}
	c.waitUntilDead(pids...)

	c = startConch(t, daemon, "CHILD_LEFTOVERS=wait")
	pids = c.waitForPIDs(1)
	c.waitUntil("the leftover process is the supervisor's only child", func() bool {
		return !slices.ContainsFunc(processesByParent()[c.guardPID()], func(p proc) bool { return p.pid != pids[0] })
	})
	c.sendSignal(unix.SIGTERM)
	if code, _ := c.waitForExit(); code != 143 && code != 0 { // The code is 0 if conch had not yet noticed that the command had exited.
		t.Errorf("the exit code after SIGTERM is %d, want 143 or 0", code)
	}
	c.waitUntilDead(pids...)
}

func TestLeaveLeftoversKeepsBackgroundChildrenRunning(t *testing.T) {
	c := startConch(t, detachPrefix+
		`sh -c 'echo $$ >> pids; exec sleep 1000' >/dev/null 2>&1 & while [ ! -s pids ]; do sleep 0.01; done; exit 3`,
		"CHILD_LEFTOVERS=leave")
	code, result := c.waitForExit()
	pid := c.waitForPIDs(1)[0]
	defer func() { _ = unix.Kill(pid, unix.SIGKILL) }()
	if code != 3 || !strings.Contains(result, "killed=false guard-died=false left=0") {
		t.Errorf("got exit code %d and result %q, want 3 and killed=false guard-died=false left=0", code, result)
	}
	if !isAlive(pid) {
		t.Error("the leftover process has exited, want it left running")
	}
}

// TestLockLossKillsBackgroundChildrenDespiteLeaveLeftovers checks that losing the lock also kills the processes that would be left running
// after a normal exit.
func TestLockLossKillsBackgroundChildrenDespiteLeaveLeftovers(t *testing.T) {
	c := startConch(t, detachPrefix+`sleep 1000 & echo $! >> pids; echo $$ >> pids; wait`, "CHILD_LEFTOVERS=leave")
	pids := c.waitForPIDs(2)
	c.loseLock()
	c.waitForExit()
	c.waitUntilDead(pids...)
}

// TestConchReraisesOnlyForwardedSignalThatEndedCommand checks that conch dies from a signal only if that signal was sent to conch and
// terminated the command.
func TestConchReraisesOnlyForwardedSignalThatEndedCommand(t *testing.T) {
	for _, tt := range []struct {
		name, script string
		send         unix.Signal
		death        unix.Signal // the signal from which conch must die
		code         int
	}{
		{"SIGINT", `echo $$ >> pids; exec sleep 1000`, unix.SIGINT, unix.SIGINT, 130},
		{"SIGQUIT", `echo $$ >> pids; exec sleep 1000`, unix.SIGQUIT, unix.SIGQUIT, 131},
		{"SIGTERM", `echo $$ >> pids; exec sleep 1000`, unix.SIGTERM, unix.SIGTERM, 143},
		{"after cleaning up", `trap 'exit 130' INT; echo $$ >> pids; while :; do sleep 0.01; done`, unix.SIGINT, unix.SIGINT, 130},
		{"handler with another exit code", `trap 'exit 4' INT; echo $$ >> pids; while :; do sleep 0.01; done`, unix.SIGINT, 0, 4},
		{"command signals itself", `kill -TERM $$`, 0, 0, 143},
		{"exit 130 without a signal", `exit 130`, 0, 0, 130},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if Portable && tt.death == unix.SIGQUIT {
				tt.death = 0 // Die leaves this signal to the exit code.
			}
			c := startConch(t, `ulimit -c 0; `+tt.script)
			if tt.send != 0 {
				c.waitForPIDs(1)
				c.sendSignal(tt.send)
			}
			code, _ := c.waitForExit()
			status := c.cmd.ProcessState.Sys().(syscall.WaitStatus)
			if code != tt.code {
				t.Errorf("the exit code is %d, want %d", code, tt.code)
			}
			if died := status.Signaled(); died != (tt.death != 0) {
				t.Errorf("conch's wait status has Signaled() = %t, want %t", died, tt.death != 0)
			}
			if status.CoreDump() {
				t.Error("conch dumped core, want no core dump")
			}
		})
	}
}

// rootProgram returns a world-accessible directory with a copy of sleep(1) that switches all user ids to root, as sudo
// does.
func rootProgram(t *testing.T) (dir string) {
	t.Helper()
	testenv.RequireRoot(t, "it creates a program that changes its user")
	perl := programs.Path(t, "perl")
	dir, err := os.MkdirTemp("", "conch-child")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	for from, to := range map[string]string{perl: "root", "/proc/self/exe": "conch"} {
		in, err := os.Open(from)
		if err != nil {
			t.Fatal(err)
		}
		defer in.Close()
		out, err := os.Create(filepath.Join(dir, to))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.Copy(out, in); err != nil {
			t.Fatal(err)
		}
		out.Close()
	}
	for name, mode := range map[string]fs.FileMode{"": 0o777, "root": 0o755 | fs.ModeSetuid, "conch": 0o755} {
		if err := os.Chmod(filepath.Join(dir, name), mode); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// TestUnkillableProcessIsReportedOnLockLoss checks that a process that conch may not signal is reported with its user when the lock is
// lost, and is not counted as killed. The process runs until the test kills it.
func TestUnkillableProcessIsReportedOnLockLoss(t *testing.T) {
	dir := rootProgram(t)
	asRoot := `./root -e '$) = 0; $( = 0; $< = 0; $> = 0; $ENV{PATH} = "/bin:/usr/bin"; open(F, ">>pids"); print F "$$\n"; close(F); exec "/bin/sleep", "1000"'`
	for name, script := range map[string]string{"the command": "exec " + asRoot, "a child of it": asRoot + "; exit 0"} {
		t.Run(name, func(t *testing.T) {
			_ = os.Remove(filepath.Join(dir, "pids"))
			c := &conchProcess{t: t, dir: dir, done: make(chan struct{})}
			lostRead, lostWrite, err := os.Pipe()
			if err != nil {
				t.Fatal(err)
			}
			c.cmd = exec.Command(filepath.Join(dir, "conch"), "/bin/sh", "-c", script)
			c.cmd.Dir, c.cmd.ExtraFiles = dir, []*os.File{lostRead}
			c.cmd.Env = append(os.Environ(), "CHILD_RUN=1", "CHILD_LOST=3", "CHILD_KILL_AFTER=100ms")
			c.cmd.Stderr = c.createFile("stderr")
			c.cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 12345, Gid: 12345}}
			if err := c.cmd.Start(); err != nil {
				t.Fatal(err)
			}
			lostRead.Close()
			go func() {
				_ = c.cmd.Wait()
				close(c.done)
			}()
			pid := c.waitForPIDs(1)[0]
			defer func() { _ = unix.Kill(pid, unix.SIGKILL) }()
			c.waitUntil("sleep runs as root", func() bool {
				p, ok := readProc(pid)
				return ok && p.name == "sleep" && p.user() == "root"
			})
			c.sendSignal(unix.SIGTERM)
			c.waitUntil("conch reports the process as unstoppable with lost=false", func() bool {
				return strings.Contains(c.readFile("stderr"),
					"unstoppable: "+itoa(pid)+" (sleep) of user root: no permission to signal it, lost=false\n")
			})
			lostWrite.Close()
			c.waitUntil("conch reports the process as unstoppable with lost=true", func() bool {
				return strings.Contains(c.readFile("stderr"),
					"unstoppable: "+itoa(pid)+" (sleep) of user root: no permission to signal it, lost=true\n")
			})
			time.Sleep(500 * time.Millisecond) // long enough for SIGKILL to be sent and for the guard to be killed
			if !isAlive(pid) || !isAlive(c.cmd.Process.Pid) {
				t.Errorf("isAlive(root's process) = %t and isAlive(conch) = %t, want true for both",
					isAlive(pid), isAlive(c.cmd.Process.Pid))
			}
			if err := unix.Kill(pid, unix.SIGKILL); err != nil {
				t.Fatal(err)
			}
			_, result := c.waitForExit()
			if !strings.Contains(result, "lost=true") || strings.Count(c.readFile("stderr"), "unstoppable") != 2 {
				t.Errorf("the result is %q with %d \"unstoppable\" reports, want lost=true and 2 reports; stderr:\n%s",
					result, strings.Count(c.readFile("stderr"), "unstoppable"), c.readFile("stderr"))
			}
		})
	}
}

// TestUnkillableCommandIsReportedEvenIfProcfsHidesIt checks that the command is reported even if /proc hides other users' processes.
func TestUnkillableCommandIsReportedEvenIfProcfsHidesIt(t *testing.T) {
	dir := rootProgram(t)
	if out, err := exec.Command("unshare", "-m", "mount", "-t", "proc", "-o", "hidepid=2", "proc", "/proc").CombinedOutput(); err != nil {
		t.Skipf("/proc cannot be mounted here: %v: %s", err, out)
	}
	lostRead, lostWrite, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer lostWrite.Close()
	c := &conchProcess{t: t, dir: dir, done: make(chan struct{})}
	c.cmd = exec.Command("unshare", "-m", "/bin/sh", "-c", `mount -t proc -o hidepid=2 proc /proc &&
		exec setpriv --reuid 12345 --regid 12345 --clear-groups env CHILD_RUN=1 ./conch ./root -e "$0"`,
		`$) = 0; $( = 0; $< = 0; $> = 0; $ENV{PATH} = "/bin:/usr/bin"; open(F, ">>pids"); print F "$$\n"; close(F); exec "/bin/sleep", "1000"`)
	c.cmd.Dir, c.cmd.ExtraFiles, c.cmd.Stderr = dir, []*os.File{lostRead}, c.createFile("stderr")
	c.cmd.Env = append(os.Environ(), "CHILD_LOST=3", "CHILD_KILL_AFTER=100ms")
	if err := c.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lostRead.Close()
	go func() {
		_ = c.cmd.Wait()
		close(c.done)
	}()
	pid := c.waitForPIDs(1)[0]
	defer func() { _ = unix.Kill(pid, unix.SIGKILL) }()
	// conch cannot find the hidden command in /proc, and learns its process ID only from the guard.
	c.waitUntil("conch knows that the command has started", func() bool { return c.readFile("start-reported") != "" })
	lostWrite.Close()
	c.waitUntil("conch reports the hidden command as unstoppable", func() bool {
		return strings.Contains(c.readFile("stderr"), "unstoppable: "+itoa(pid)+" (root): no permission to signal it, lost=true\n")
	})
	if err := unix.Kill(pid, unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if _, result := c.waitForExit(); !strings.Contains(result, "lost=true") {
		t.Errorf("the result is %q, want lost=true; stderr:\n%s", result, c.readFile("stderr"))
	}
}

// TestProcessStartedByDaemonIsReportedAndAwaitedOnLockLoss checks that a process that a daemon runs on behalf of the command is reported
// and waited for.
func TestProcessStartedByDaemonIsReportedAndAwaitedOnLockLoss(t *testing.T) {
	checkDaemonWorkIsAwaited(t)
}

func TestProcessStartedByDaemonIsAwaitedAlthoughAnotherScanIsSlow(t *testing.T) {
	tier.Require(t, tier.Commands, "it delays the scans of all conch processes for 3 s")
	release, err := (&scanLock{path: "/proc"}).acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	time.AfterFunc(scanTimeout+time.Second, release)
	checkDaemonWorkIsAwaited(t)
}

func checkDaemonWorkIsAwaited(t *testing.T) {
	requireNative(t, "cannot read the environment of other processes")
	mark := itoa(os.Getpid()) + "-" + t.Name()
	c := startConch(t, `echo $$ >> pids; exec sleep 1000`, "CHILD_MARK="+mark)
	c.waitForPIDs(1)
	work := exec.Command("sleep", "1000") // This test acts as the daemon.
	work.Env = append(os.Environ(), "CHILD_MARK="+mark)
	if err := work.Start(); err != nil {
		t.Fatal(err)
	}
	// Start can return before the kernel has set up the environment of the new program.
	c.waitUntil("the daemon's process shows its marker variable", func() bool {
		env, _ := os.ReadFile(filepath.Join("/proc", itoa(work.Process.Pid), "environ"))
		return strings.Contains(string(env), "CHILD_MARK="+mark)
	})
	c.loseLock()
	c.waitUntil("conch reports the daemon's process as unstoppable", func() bool {
		return strings.Contains(c.readFile("stderr"), "unstoppable: "+itoa(work.Process.Pid)+" (sleep)") &&
			strings.Contains(c.readFile("stderr"), "it was started by a daemon")
	})
	if !isAlive(c.cmd.Process.Pid) {
		t.Error("conch exited while the daemon's process was still running")
	}
	_ = work.Process.Kill()
	_ = work.Wait()
	c.waitForExit()
}

// TestUnkillableCommandWarningsRepeatAtGrowingIntervals checks that the warning about a process is repeated at growing intervals, and that
// a new process is reported immediately.
func TestUnkillableCommandWarningsRepeatAtGrowingIntervals(t *testing.T) {
	one, other := Process{PID: 1}, Process{PID: 2}
	w := warningThrottle{}
	if w.shouldWarn(nil) {
		t.Error("shouldWarn without processes = true, want false")
	}
	if !w.shouldWarn([]Process{one}) {
		t.Error("shouldWarn for the first process = false, want true")
	}
	if w.shouldWarn([]Process{one}) {
		t.Error("shouldWarn for the first process again = true, want false")
	}
	if !w.shouldWarn([]Process{one, other}) {
		t.Error("shouldWarn with a new second process = false, want true")
	}
	if w.shouldWarn([]Process{other}) {
		t.Error("shouldWarn for the second process again = true, want false")
	}
	w.next = time.Now()
	pause := w.pause
	if warned := w.shouldWarn([]Process{one}); !warned || w.pause <= pause {
		t.Errorf("after the pause, shouldWarn = %t and the next pause is %v, want true and more than %v", warned, w.pause, pause)
	}
}

// TestConchWithoutCommandGetsSIGHUPOnParentExitUnlessNohup checks that conch without a command notices when its parent process exits.
func TestConchWithoutCommandGetsSIGHUPOnParentExitUnlessNohup(t *testing.T) {
	for name, tt := range map[string]struct {
		script string
		hears  bool
	}{
		"parent exits":         {`"$0" & while [ ! -e go ]; do sleep 0.01; done`, true},
		"parent exits at once": {`"$0" &`, true},
		"under nohup":          {`trap "" HUP; "$0" & while [ ! -e go ]; do sleep 0.01; done`, false},
	} {
		t.Run(name, func(t *testing.T) {
			exe, err := os.Executable()
			if err != nil {
				t.Fatal(err)
			}
			c := &conchProcess{t: t, dir: t.TempDir()}
			starter := exec.Command("/bin/sh", "-c", tt.script, exe)
			starter.Dir, starter.Env = c.dir, append(os.Environ(), "CHILD_LISTEN=1")
			starter.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // Process 1 may be in the same session as this test.
			if err := starter.Start(); err != nil {
				t.Fatal(err)
			}
			c.waitUntil("conch listens for signals", func() bool { return c.readFile("listens") != "" })
			if strings.Contains(tt.script, "go") {
				time.Sleep(parentPollInterval + 100*time.Millisecond) // During this time conch polls, and finds its parent alive.
				if said := c.readFile("heard"); said != "" {
					t.Errorf("conch received %q while its parent was still running, want it to keep waiting", said)
				}
				c.createFile("go")
			}
			_ = starter.Wait()
			if !tt.hears {
				time.Sleep(parentPollInterval + 100*time.Millisecond)
				c.createFile("end")
			}
			c.waitUntil("conch has stopped waiting for a signal", func() bool { return c.readFile("heard") != "" })
			if got, want := c.readFile("heard"), map[bool]string{true: "hangup", false: "nothing"}[tt.hears]; got != want {
				t.Errorf("after its parent exited, conch received %q, want %q", got, want)
			}
		})
	}
}

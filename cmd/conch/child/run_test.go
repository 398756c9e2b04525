//go:build linux

package child

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestExitCodeOfCommandFollowsShellConventions(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string, mode os.FileMode) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), mode); err != nil {
			t.Fatal(err)
		}
		return path
	}
	plain := write("plain", "exit 0\n", 0o644)
	bare := write("bare", "exit $1\n", 0o755) // no #! line
	lost := write("lost", "#!/no/such/interpreter\n", 0o755)
	tests := []struct {
		name string
		args []string
		want int
	}{
		{"success", []string{"true"}, 0},
		{"exit code", []string{"sh", "-c", "exit 3"}, 3},
		{"highest exit code", []string{"sh", "-c", "exit 255"}, 255},
		{"killed", []string{"sh", "-c", "kill -KILL $$"}, 137},
		{"terminated", []string{"sh", "-c", "kill -TERM $$"}, 143},
		{"not found in PATH", []string{"no-such-command-of-conch"}, 127},
		{"not found", []string{"/no/such/file"}, 127},
		{"interpreter not found", []string{lost}, 127},
		{"not executable", []string{plain}, 126},
		{"a directory", []string{dir}, 126},
		{"script without interpreter", []string{bare, "9"}, 9},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			c := startConchArgs(t, tt.args)
			if code, _ := c.waitForExit(); code != tt.want {
				t.Errorf("the exit code is %d, want %d; stderr: %s", code, tt.want, c.readFile("stderr"))
			}
		})
	}
}

func TestLookupRejectsNonExecutableFile(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "tool"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	_, err := Lookup("tool")
	start, ok := err.(*StartError)
	if !ok || start.ExitCode() != 126 {
		t.Fatalf("Lookup of a non-executable file returned the error %v (type %T), want a *StartError with exit code 126", err, err)
	}
}

// TestCommandInheritsArgsEnvAndFiles checks that the command receives its arguments, environment, standard streams and additional file
// descriptors byte for byte.
func TestCommandInheritsArgsEnvAndFiles(t *testing.T) {
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("/bin/sh", "-c", `exec "$0" "$@" 9<nine <zero`, exe, "/bin/sh", "-c",
		`printf '%s|%s|' "$1" "$ODD"; cat; cat <&9; echo err >&2; echo; ls -1 /proc/self/fd | sort -n | tr '\n' ' '`,
		"sh", "a b\xff\n$x")
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), "CHILD_RUN=1", "ODD=\xfe=1")
	for name, text := range map[string]string{"nine": "from nine", "zero": "from zero,"} {
		if err := os.WriteFile(filepath.Join(cmd.Dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	var errs strings.Builder
	cmd.Stderr = &errs
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("conch failed: %v; stderr: %s", err, errs.String())
	}
	want := "a b\xff\n$x|\xfe=1|from zero,from nine\n"
	if !strings.HasPrefix(string(out), want) {
		t.Errorf("stdout is %q, want the prefix %q", out, want)
	}
	// The expected descriptors are 0, 1, 2, 9 and the descriptor with which ls reads the directory. None of conch's own
	// may leak.
	bare := exec.Command("/bin/sh", "-c", `exec 9<"$0"; ls -1 /proc/self/fd | sort -n | tr '\n' ' '`, exe)
	plain, err := bare.Output()
	if err != nil {
		t.Fatal(err)
	}
	if fds := strings.TrimPrefix(string(out), want); fds != string(plain) {
		t.Errorf("the command's open descriptors are %q, want %q as without conch", fds, plain)
	}
	if !strings.HasPrefix(errs.String(), "err\n") {
		t.Errorf("stderr is %q, want the prefix %q", errs.String(), "err\n")
	}
}

// TestCommandStartsUnderLowOpenFileLimitAndInheritsIt checks that conch works with a low limit on open files.
func TestCommandStartsUnderLowOpenFileLimitAndInheritsIt(t *testing.T) {
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("/bin/sh", "-c", `ulimit -n 24; exec "$0" sh -c "ulimit -n"`, exe)
	cmd.Env = append(os.Environ(), "CHILD_RUN=1")
	var errs strings.Builder
	cmd.Stderr = &errs
	if out, err := cmd.Output(); err != nil || string(out) != "24\n" {
		t.Errorf("ulimit -n under conch printed %q with the error %v, want 24 and no error; stderr: %s", out, err, errs.String())
	}
}

func TestSignalsAreForwardedToProcessGroup(t *testing.T) {
	for name, sig := range map[string]unix.Signal{
		"INT": unix.SIGINT, "TERM": unix.SIGTERM, "HUP": unix.SIGHUP,
		"QUIT": unix.SIGQUIT, "USR1": unix.SIGUSR1, "USR2": unix.SIGUSR2,
	} {
		t.Run(name, func(t *testing.T) {
			// Both the shell and its child process receive the signal.
			c := startConch(t, `
				trap 'echo outer > outer; exit 42' `+name+`
				echo $$ >> pids
				sh -c 'trap "echo inner > inner; exit 0" `+name+`; echo $$ >> pids; while :; do sleep 0.01; done'
				exit 1`)
			pids := c.waitForPIDs(2)
			c.sendSignal(sig)
			if code, _ := c.waitForExit(); code != 42 {
				t.Errorf("the exit code is %d, want 42 from the signal handler", code)
			}
			if c.readFile("outer") == "" || c.readFile("inner") == "" {
				t.Errorf("the SIG%s handlers of the shell and its child wrote %q and %q, want output from both",
					name, c.readFile("outer"), c.readFile("inner"))
			}
			c.waitUntilDead(pids...)
		})
	}
}

// TestTerminationSignalReachesSuspendedCommand checks that a termination signal reaches a command that has stopped itself, and
// also the command's children.
func TestTerminationSignalReachesSuspendedCommand(t *testing.T) {
	for name, sig := range map[string]unix.Signal{"TERM": unix.SIGTERM, "HUP": unix.SIGHUP} {
		for _, stop := range []string{"STOP", "TSTP"} {
			t.Run(name+"/"+stop, func(t *testing.T) {
				c := startConch(t, `trap 'exit 42' `+name+`
					sleep 1000 & echo $! >> pids; echo $$ >> pids
					kill -`+stop+` $!; kill -`+stop+` $$; exit 1`)
				pids := c.waitForPIDs(2)
				for _, pid := range pids {
					c.waitUntil("process "+itoa(pid)+" is stopped", func() bool { return processState(pid) == "T" })
				}
				c.sendSignal(sig)
				if code, result := c.waitForExit(); code != 42 || !strings.Contains(result, "lost=false killed=false") {
					t.Errorf("got exit code %d and result %q, want 42 and lost=false killed=false", code, result)
				}
				c.waitUntilDead(pids...)
			})
		}
	}
}

func TestSIGTERMToConchEndsCommandWithExitCode143(t *testing.T) {
	c := startConch(t, "echo $$ >> pids; exec sleep 1000")
	c.waitForPIDs(1)
	c.sendSignal(unix.SIGTERM)
	if code, result := c.waitForExit(); code != 143 || !strings.Contains(result, "lost=false killed=false") {
		t.Errorf("got exit code %d and result %q, want 143 and lost=false killed=false", code, result)
	}
}

// TestInheritedIgnoredSIGHUPKillsNeitherConchNorCommand checks that a signal that conch inherits as ignored, as under nohup, is also
// ignored in the command.
func TestInheritedIgnoredSIGHUPKillsNeitherConchNorCommand(t *testing.T) {
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("/bin/sh", "-c", `trap '' HUP; exec "$0" "$@"`, exe,
		"/bin/sh", "-c", `kill -HUP $$; kill -HUP $PPID; echo survived`)
	cmd.Env = append(os.Environ(), "CHILD_RUN=1")
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "survived") {
		t.Errorf("after an ignored SIGHUP, conch printed %q with error %v, want \"survived\" and no error", out, err)
	}
}

func TestLockLossTerminatesProcessGroup(t *testing.T) {
	c := startConch(t, `sleep 1000 & echo $! >> pids; echo $$ >> pids; wait`)
	pids := c.waitForPIDs(2)
	c.loseLock()
	code, result := c.waitForExit()
	if code != 143 || result != "code=143 lost=true killed=false guard-died=false left=0" {
		t.Errorf("got exit code %d and result %q, want 143 and code=143 lost=true killed=false guard-died=false left=0", code, result)
	}
	c.waitUntilDead(pids...)
}

func TestLockLossLetsTheCommandCleanUp(t *testing.T) {
	c := startConch(t, `trap 'echo bye > bye; exit 5' TERM; echo $$ >> pids; while :; do sleep 0.01; done`)
	c.waitForPIDs(1)
	c.loseLock()
	if code, result := c.waitForExit(); code != 5 || !strings.Contains(result, "lost=true killed=false") {
		t.Errorf("got exit code %d and result %q, want 5 and lost=true killed=false", code, result)
	}
	if c.readFile("bye") == "" {
		t.Error("the command's SIGTERM handler did not run after the lock was lost")
	}
}

func TestLockLossKillsProcessesThatIgnoreSIGTERM(t *testing.T) {
	// One process ignores SIGTERM, and another is outside the process group.
	c := startConch(t, `trap '' TERM; echo $$ >> pids
		`+detachPrefix+`sh -c 'trap "" TERM; echo $$ >> pids; while :; do sleep 0.01; done' &
		while :; do sleep 0.01; done`, "CHILD_KILL_AFTER=100ms")
	pids := c.waitForPIDs(2)
	begin := time.Now()
	c.loseLock()
	code, result := c.waitForExit()
	if code != 137 || !strings.Contains(result, "lost=true killed=true") {
		t.Errorf("got exit code %d and result %q, want 137 and lost=true killed=true", code, result)
	}
	if took := time.Since(begin); took < 100*time.Millisecond {
		t.Errorf("the command was killed %v after the lock loss, want at least 100ms", took)
	}
	c.waitUntilDead(pids...)
}

func TestLockLossTerminatesSuspendedCommand(t *testing.T) {
	c := startConch(t, `trap 'exit 5' TERM; echo $$ >> pids; kill -STOP $$; exit 1`)
	pid := c.waitForPIDs(1)[0]
	c.waitUntil("the command is stopped", func() bool { return processState(pid) == "T" })
	c.loseLock()
	if code, _ := c.waitForExit(); code != 5 {
		t.Errorf("the exit code is %d, want 5 from the SIGTERM handler", code)
	}
}

// processState returns the state letter that ps shows for the process.
func processState(pid int) string {
	b, _ := os.ReadFile(filepath.Join("/proc", itoa(pid), "stat"))
	_, rest, _ := strings.Cut(string(b), ") ")
	state, _, _ := strings.Cut(rest, " ")
	return state
}

func TestCommandIsTerminatedAtDeadlineWhileConchIsSuspended(t *testing.T) {
	c := startConch(t, `echo $$ >> pids; exec sleep 1000`, "CHILD_ROLLING=1s")
	pids := c.waitForPIDs(1)
	c.sendSignal(unix.SIGSTOP)
	c.waitUntilDead(pids...)
	if s := processState(c.cmd.Process.Pid); s != "T" {
		t.Fatalf("conch is in state %q, want T (still stopped)", s)
	}
	c.sendSignal(unix.SIGCONT)
	if code, result := c.waitForExit(); code != 143 || !strings.Contains(result, "lost=true") {
		t.Errorf("got exit code %d and result %q, want 143 and lost=true", code, result)
	}
}

func TestCommandKeepsRunningWhileLockDeadlineIsExtended(t *testing.T) {
	// The command outlives the first deadline, and each deadline outlasts a pause of a second.
	c := startConch(t, `sleep 2; exit 7`, "CHILD_ROLLING=1500ms", "CHILD_EVERY=50ms")
	if code, result := c.waitForExit(); code != 7 || !strings.Contains(result, "lost=false") {
		t.Errorf("got exit code %d and result %q, want 7 and lost=false", code, result)
	}
}

func TestCommandDoesNotStartIfLockDeadlineHasPassed(t *testing.T) {
	c := startConch(t, `exec sleep 1000`, "CHILD_DEADLINE=-1s")
	if _, result := c.waitForExit(); result != "not started" {
		t.Errorf("the result is %q, want not started", result)
	}
}

func TestGuardDoesNotStartCommandIfDeadlinePassedDuringItsOwnStart(t *testing.T) {
	var replies strings.Builder
	orders := make(chan order, 1)
	orders <- order{Start: &startConfig{Path: []byte("/missing")}, Deadline: 1}
	(&guard{replies: json.NewEncoder(&replies)}).run(orders)
	if !strings.Contains(replies.String(), `"NotStarted":true`) {
		t.Errorf("the guard replied %q, want NotStarted, and no attempt to start the command", replies.String())
	}
}

// processTreeScript starts a process tree: the command, a child in the same process group, a child in a new session, and
// an orphaned daemon. All these processes ignore the signals that can be ignored.
var processTreeScript = `
	trap '' TERM HUP INT
	loop='trap "" TERM HUP INT; echo $$ >> pids; while :; do sleep 0.01; done'
	sh -c "$loop" &
	` + detachPrefix + `sh -c "$loop" &
	(` + detachPrefix + `sh -c "$loop" & exit) &
	echo $$ >> pids
	while :; do sleep 0.01; done`

func TestNoOrphanWhenConchIsKilled(t *testing.T) {
	c := startConch(t, processTreeScript)
	pids := append(c.waitForPIDs(4), c.guardPID())
	c.sendSignal(unix.SIGKILL)
	c.waitUntilDead(pids...)
}

func TestNoOrphanWhenConchIsKilledDuringStartup(t *testing.T) {
	// conch is killed during its startup, a little later in each iteration.
	for i := range 20 {
		c := startConch(t, `echo $$ >> pids; exec sleep 1000`)
		deadline := time.Now().Add(time.Duration(i) * time.Millisecond)
		for time.Now().Before(deadline) {
			if processState(c.cmd.Process.Pid) == "" {
				break
			}
		}
		c.sendSignal(unix.SIGKILL)
		<-c.done
		c.waitUntil("no process remains in the command's directory", func() bool { return !anyProcessIn(c.dir) })
	}
}

// anyProcessIn reports whether any process has dir as its working directory.
func anyProcessIn(dir string) bool {
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		if cwd, err := os.Readlink("/proc/" + e.Name() + "/cwd"); err == nil && cwd == dir {
			return true
		}
	}
	return false
}

func TestNoOrphanWhenSupervisorIsKilled(t *testing.T) {
	c := startConch(t, processTreeScript)
	pids := c.waitForPIDs(4)
	if err := unix.Kill(c.guardPID(), unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	code, result := c.waitForExit()
	if code != 137 || !strings.Contains(result, "guard-died=true") {
		t.Errorf("got exit code %d and result %q, want 137 and guard-died=true", code, result)
	}
	c.waitUntilDead(pids...)
}

func TestSuspendedSupervisorIsKilledOnLockLoss(t *testing.T) {
	c := startConch(t, `echo $$ >> pids; exec sleep 1000`, "CHILD_KILL_AFTER=10ms")
	pids := c.waitForPIDs(1)
	if err := unix.Kill(c.guardPID(), unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	c.loseLock()
	if _, result := c.waitForExit(); !strings.Contains(result, "lost=true killed=true guard-died=true") {
		t.Errorf("the result is %q, want lost=true killed=true guard-died=true", result)
	}
	c.waitUntilDead(pids...)
}

func TestSupervisorSurvivesSignalsThatConchForwards(t *testing.T) {
	c := startConch(t, `trap '' TERM HUP INT QUIT USR1 USR2; echo $$ >> pids; while [ ! -e end ]; do sleep 0.01; done; exit 6`)
	c.waitForPIDs(1)
	for _, s := range forwarded() {
		if s == unix.SIGTSTP {
			continue
		}
		if err := unix.Kill(c.guardPID(), s); err != nil {
			t.Fatal(err)
		}
	}
	c.createFile("end")
	if code, result := c.waitForExit(); code != 6 || !strings.Contains(result, "guard-died=false") {
		t.Errorf("got exit code %d and result %q, want 6 and guard-died=false", code, result)
	}
}

func TestBackgroundChildrenAreTerminatedAfterCommandExits(t *testing.T) {
	c := startConch(t, `sleep 1000 & echo $! >> pids; `+detachPrefix+`sleep 1000 & echo $! >> pids; exit 3`)
	code, result := c.waitForExit()
	if code != 3 || result != "code=3 lost=false killed=false guard-died=false left=2" {
		t.Errorf("got exit code %d and result %q, want 3 and code=3 lost=false killed=false guard-died=false left=2", code, result)
	}
	c.waitUntilDead(c.waitForPIDs(2)...)
}

func TestBackgroundChildMayFinishWithinGracePeriod(t *testing.T) {
	c := startConch(t, `(sleep 0.1; echo done > tail) & exit 3`)
	code, result := c.waitForExit()
	if code != 3 || !strings.Contains(result, "left=0") {
		t.Errorf("got exit code %d and result %q, want 3 and left=0", code, result)
	}
	if c.readFile("tail") == "" {
		t.Error("the file tail is missing or empty after conch exited, want the background child to write it within the grace period")
	}
}

func TestLockLossKillsBackgroundChildren(t *testing.T) {
	// The background process writes its PID only after CMD has exited, because it is not a leftover process before then.
	c := startConch(t, `sh -c 'trap "" TERM; while kill -0 '$$' 2>/dev/null; do sleep 0.01; done; echo $$ >> pids; while :; do sleep 0.01; done' & exit 0`,
		"CHILD_KILL_AFTER=50ms")
	pids := c.waitForPIDs(1)
	c.loseLock()
	if code, result := c.waitForExit(); code != 0 || !strings.Contains(result, "lost=true killed=true") {
		t.Errorf("got exit code %d and result %q, want 0 and lost=true killed=true", code, result)
	}
	c.waitUntilDead(pids...)
}

func TestSupervisorRejectsInvalidArguments(t *testing.T) {
	for _, args := range [][]string{{}, {"3"}, {"x", "--", "true"}, {"999", "--", "true"}, {"1", "--", "true"}} {
		if code, _ := runGuard(args); code != 64 {
			t.Errorf("runGuard(%q) = %d, want 64", args, code)
		}
	}
}

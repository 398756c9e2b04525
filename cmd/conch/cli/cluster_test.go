package cli

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/testing/testenv"
	"github.com/conch-lock/conch/internal/testing/tier"
)

// waitTimeout limits every wait for a condition.
const waitTimeout = testenv.Timeout

// testCluster is a conch dev process.
type testCluster struct {
	t         *testing.T
	cmd       *exec.Cmd
	endpoints string
	tmp       string // the directory of the temporary data
}

func startCluster(t *testing.T, args ...string) *testCluster {
	t.Helper()
	c := &testCluster{t: t, tmp: t.TempDir()}
	c.cmd = conchCommand(append([]string{"dev", "--listen", "127.0.0.1:0"}, args...)...)
	c.cmd.Env = append(c.cmd.Env, "TMPDIR="+c.tmp)
	out, err := c.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	var errs bytes.Buffer
	c.cmd.Stderr = &errs
	if err := c.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		c.stopAndCheck()
		t.Logf("conch dev said: %s", errs.String())
	})
	line := make(chan string, 1)
	go func() {
		text, _ := bufio.NewReader(out).ReadString('\n')
		line <- text
	}()
	select {
	case text := <-line:
		endpoints, ok := strings.CutPrefix(text, "ready ")
		if !ok {
			t.Fatalf("conch dev printed %q, want a line that starts with \"ready \"; stderr: %s", text, errs.String())
		}
		c.endpoints = strings.TrimSpace(endpoints)
	case <-time.After(waitTimeout):
		t.Fatalf("conch dev is not ready after %v", waitTimeout)
	}
	return c
}

// stopAndCheck stops the cluster gracefully, and checks that nothing is left behind.
func (c *testCluster) stopAndCheck() {
	if c.cmd.ProcessState != nil {
		return
	}
	_ = c.cmd.Process.Signal(syscall.SIGTERM)
	hung := time.AfterFunc(waitTimeout, func() { _ = c.cmd.Process.Signal(syscall.SIGQUIT) }) // SIGQUIT prints the stacks.
	defer hung.Stop()
	if err := c.cmd.Wait(); err != nil {
		c.t.Errorf("conch dev ended with %v after SIGTERM, want exit code 0", err)
	}
	if left, _ := os.ReadDir(c.tmp); len(left) > 0 {
		c.t.Errorf("conch dev left the temporary files %v, want none", left)
	}
}

// testBinary is the path of this test binary, which TestMain can turn into conch.
var testBinary, _ = os.Executable()

// conchCommand returns a process that acts as conch. The process does not inherit the test's CONCH_ variables.
func conchCommand(args ...string) *exec.Cmd {
	cmd := exec.Command(testBinary, args...)
	for _, kv := range os.Environ() {
		if !strings.HasPrefix(kv, "CONCH_") {
			cmd.Env = append(cmd.Env, kv)
		}
	}
	cmd.Env = append(cmd.Env, "PLAY_CONCH=1")
	return cmd
}

// newCommand returns a conch process that connects to this cluster.
func (c *testCluster) newCommand(args ...string) *exec.Cmd {
	cmd := conchCommand(args...)
	cmd.Env = append(cmd.Env, "CONCH_ENDPOINTS="+c.endpoints, "CONCH_TIMEOUT="+waitTimeout.String(), "CONCH_TTL="+waitTimeout.String())
	return cmd
}

// runCommand runs a command, and waits for the process to exit.
func (c *testCluster) runCommand(args ...string) commandResult {
	c.t.Helper()
	return runToExit(c.t, c.newCommand(args...))
}

func runToExit(t *testing.T, cmd *exec.Cmd) commandResult {
	t.Helper()
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); cmd.ProcessState == nil {
		t.Fatalf("cannot start %q: %v", cmd.Args, err)
	}
	return commandResult{codeOfProcess(cmd), out.String(), errs.String()}
}

// codeOfProcess returns the exit code that a shell reports, which is 128+n if signal n ended the process.
func codeOfProcess(cmd *exec.Cmd) int {
	if status, ok := cmd.ProcessState.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return 128 + int(status.Signal())
	}
	return cmd.ProcessState.ExitCode()
}

// mustRun is like runCommand, but fails the test unless the exit code is 0.
func (c *testCluster) mustRun(args ...string) string {
	c.t.Helper()
	got := c.runCommand(args...)
	if got.code != 0 {
		c.t.Fatalf("conch %s: got %v, want exit code 0", strings.Join(args, " "), got)
	}
	return got.out
}

// mustRunJSON is like mustRun, and decodes the command's JSON output.
func (c *testCluster) mustRunJSON(into any, args ...string) {
	c.t.Helper()
	text := c.mustRun(append([]string{"-o", "json"}, args...)...)
	if err := json.Unmarshal([]byte(text), into); err != nil {
		c.t.Fatalf("conch %s printed %q, want valid JSON: %v", strings.Join(args, " "), text, err)
	}
}

// waitUntil waits until condition holds.
func waitUntil(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for end := time.Now().Add(waitTimeout); !condition(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("timed out after %v waiting until %s", waitTimeout, what)
		}
	}
}

// holderProcess is a conch lock process whose command runs until the test stops the command.
type holderProcess struct {
	t    *testing.T
	cmd  *exec.Cmd
	errs *bytes.Buffer
	pid  int // the PID of the wrapped command
	dir  string
}

// holdLock starts conch lock with a command that runs forever, and waits until the command is running.
func (c *testCluster) holdLock(name string, flags ...string) *holderProcess {
	c.t.Helper()
	h := c.startHolder("lock", name, flags...)
	h.waitForCommand()
	return h
}

// startHolder starts conch lock or conch elect with a command that runs forever.
func (c *testCluster) startHolder(command, name string, flags ...string) *holderProcess {
	c.t.Helper()
	h := &holderProcess{t: c.t, errs: &bytes.Buffer{}, dir: c.t.TempDir()}
	args := append([]string{command, name}, flags...)
	h.cmd = c.newCommand(append(args, "--", "sh", "-c",
		`env | grep ^CONCH_ > env; echo $$ > pid.new; mv pid.new pid; while [ ! -e end ]; do sleep 0.05; done`)...)
	h.cmd.Dir, h.cmd.Stderr = h.dir, h.errs
	if err := h.cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() {
		if h.cmd.ProcessState == nil {
			_ = h.cmd.Process.Kill()
			_ = h.cmd.Wait()
		}
	})
	return h
}

// waitForCommand waits until the wrapped command is running. If the command ran before, waitForCommand waits for a new
// run.
func (h *holderProcess) waitForCommand() {
	h.t.Helper()
	before := h.pid
	waitUntil(h.t, "the command of "+strings.Join(h.cmd.Args[1:3], " ")+" runs", func() bool {
		hasExited := testenv.IsZombie(h.cmd.Process)
		text, err := os.ReadFile(filepath.Join(h.dir, "pid"))
		if err != nil && hasExited {
			_ = h.cmd.Wait() // Only then is the error output complete.
			h.t.Fatalf("conch ended with %v before its command ran: %v", h.cmd.ProcessState, h.errs)
		}
		if err != nil {
			return false
		}
		h.pid, err = strconv.Atoi(strings.TrimSpace(string(text)))
		return err == nil && h.pid != before
	})
}

// commandEnv returns an environment variable of the wrapped command.
func (h *holderProcess) commandEnv(name string) string {
	text, _ := os.ReadFile(filepath.Join(h.dir, "env"))
	for _, kv := range strings.Split(string(text), "\n") {
		if value, ok := strings.CutPrefix(kv, name+"="); ok {
			return value
		}
	}
	return ""
}

// checkCommandEnv checks an environment variable of the wrapped command.
func (h *holderProcess) checkCommandEnv(t *testing.T, name, want string) {
	t.Helper()
	if got := h.commandEnv(name); got != want {
		t.Errorf("the wrapped command has %s=%q, want %q", name, got, want)
	}
}

// waitForExit waits until the conch process exits.
func (h *holderProcess) waitForExit() commandResult {
	h.t.Helper()
	end := time.AfterFunc(waitTimeout, func() { _ = h.cmd.Process.Kill() })
	defer end.Stop()
	_ = h.cmd.Wait()
	return commandResult{code: codeOfProcess(h.cmd), err: h.errs.String()}
}

// isAlive reports whether the command's process exists and is not a zombie.
func (h *holderProcess) isAlive() bool {
	if runtime.GOOS == "linux" { // A container may lack ps.
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", h.pid))
		return err == nil && !strings.Contains(string(text), ") Z ")
	}
	state, err := exec.Command("ps", "-o", "stat=", "-p", strconv.Itoa(h.pid)).Output()
	return err == nil && !bytes.Contains(state, []byte("Z"))
}

type lockJSON struct {
	Token   uint64
	Holders []struct {
		Session, Token uint64
		Labels         map[string]string
	}
	Waiters []struct{ Session, Position uint64 }
}

type electionJSON struct {
	Token  uint64
	Leader struct {
		Session uint64
		Value   string
	}
	Candidates []struct {
		Session, Position uint64
		Value             string
	}
}

func TestCommandsWorkAgainstDevCluster(t *testing.T) {
	tier.Require(t, tier.CI, "starts hundreds of processes")
	c := startCluster(t, "--nodes", "1") // A busy machine can cause an election, which makes the outcome of a write unknown.

	t.Run("a held lock is listed, excludes others and enters the history", func(t *testing.T) {
		h := c.holdLock("backup", "--label", "job=nightly")
		var lock lockJSON
		c.mustRunJSON(&lock, "locks", "show", "backup")
		if len(lock.Holders) != 1 {
			t.Errorf("locks show lists the holders %+v, want 1", lock.Holders)
		} else {
			labels := lock.Holders[0].Labels
			if labels["job"] != "nightly" {
				t.Errorf("the holder's label job is %q, want nightly", labels["job"])
			}
			if labels["pid"] != strconv.Itoa(h.cmd.Process.Pid) {
				t.Errorf("the holder's label pid is %q, want %d", labels["pid"], h.cmd.Process.Pid)
			}
		}
		token := strconv.FormatUint(lock.Token, 10)
		if got := c.runCommand("token", "check", "backup", token); got.code != 0 {
			t.Errorf("token check of the current token: got %v, want exit code 0", got)
		}
		if got := c.runCommand("token", "check", "backup", "999999"); got.code != 1 {
			t.Errorf("token check of a wrong token: got %v, want exit code 1", got)
		}
		if out := c.mustRun("locks", "ls"); !strings.Contains(out, "backup") {
			t.Errorf("locks ls: got %q, want %q in the output", out, "backup")
		}
		got := c.runCommand("lock", "backup", "--try", "--", "true")
		checkExit(t, "lock --try of a held lock", got, 75, "backup is held by session ", "token "+token+", you would be 1st")
		if got := c.runCommand("lock", "backup", "--wait", "50ms", "-E", "9", "--", "true"); got.code != 9 ||
			!strings.Contains(got.err, "held by session ") {
			t.Errorf("lock --wait of a held lock: got %v, want exit code 9 and %q in stderr", got, "held by session ")
		}
		if err := os.WriteFile(filepath.Join(h.dir, "end"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if got := h.waitForExit(); got.code != 0 || got.err != "" {
			t.Errorf("the holder: got %v, want exit code 0 and empty stderr", got)
		}
		var history struct{ Tenures []struct{ Ended string } }
		c.mustRunJSON(&history, "locks", "history", "backup")
		if len(history.Tenures) != 1 || history.Tenures[0].Ended != "released" {
			t.Errorf("the lock history is %+v, want 1 entry that ended as released", history)
		}
		if got := c.runCommand("token", "check", "backup", token); got.code != 1 {
			t.Errorf("token check after the release: got %v, want exit code 1", got)
		}
	})

	t.Run("--show-args adds arguments to the label and --quiet silences conch", func(t *testing.T) {
		for flags, want := range map[string]string{"": "sh", "--show-args": "sh -c env | grep ^CONCH_ > env; "} {
			h := c.holdLock("told"+flags, append([]string{"--label", "job=nightly"}, strings.Fields(flags)...)...)
			var lock lockJSON
			c.mustRunJSON(&lock, "locks", "show", "told"+flags)
			shown := lock.Holders[0].Labels["cmd"]
			if !strings.HasPrefix(shown, want) {
				t.Errorf("with the flags %q, the label cmd is %q, want the prefix %q", flags, shown, want)
			}
			if flags == "" && shown != want {
				t.Errorf("without --show-args, the label cmd is %q, want %q", shown, want)
			}
			if got := c.runCommand("lock", "told"+flags, "--try", "-E", "0", "--quiet", "--", "true"); got != (commandResult{}) {
				t.Errorf("lock --try -E 0 --quiet of a held lock: got %v, want exit code 0 and no output", got)
			}
			_ = h.cmd.Process.Signal(syscall.SIGTERM)
			h.waitForExit()
		}
		got := c.runCommand("lock", "told", "--quiet", "--", "sh", "-c", "echo out; echo wrong >&2; exit 3")
		if got != (commandResult{3, "out\n", "wrong\n"}) {
			t.Errorf("lock --quiet: got %v, want the wrapped command's %v", got, commandResult{3, "out\n", "wrong\n"})
		}
	})

	t.Run("lock returns the command's exit code", func(t *testing.T) {
		for script, want := range map[string]int{"exit 3": 3, "kill -KILL $$": 137} {
			if got := c.runCommand("lock", "x", "--", "sh", "-c", script); got.code != want {
				t.Errorf("lock with the command %q: got %v, want exit code %d", script, got, want)
			}
		}
	})

	t.Run("lock --try exits with 75 even if stderr is a closed pipe", func(t *testing.T) {
		h := c.holdLock("unread")
		defer func() {
			_ = h.cmd.Process.Signal(syscall.SIGTERM)
			h.waitForExit()
		}()
		read, write, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		read.Close()
		defer write.Close()
		cmd := c.newCommand("lock", "unread", "--try", "--", "true")
		cmd.Stderr = write
		_ = cmd.Run()
		if code := codeOfProcess(cmd); code != 75 {
			t.Errorf("lock --try of a held lock: got exit code %d, want 75", code)
		}
	})

	t.Run("broken lock stops the command", func(t *testing.T) {
		h := c.holdLock("broken")
		var lock lockJSON
		c.mustRunJSON(&lock, "locks", "show", "broken")
		got := c.runCommand("locks", "break", "broken", "--token", "999999", "--reason", "test")
		if got.code != 1 {
			t.Errorf("locks break with a wrong token: got %v, want exit code 1", got)
		}
		if !h.isAlive() {
			t.Error("the holder's command has exited after locks break with a wrong token, want it still running")
		}
		c.mustRun("locks", "break", "broken", "--token", strconv.FormatUint(lock.Token, 10), "--reason", "test")
		got = h.waitForExit()
		checkExit(t, "the holder of the broken lock", got, 70, "lost lock broken")
		if h.isAlive() {
			t.Error("the wrapped command is still running after its lock was broken, want it stopped")
		}
	})

	t.Run("ending the session stops the command", func(t *testing.T) {
		h := c.holdLock("ended")
		var lock lockJSON
		c.mustRunJSON(&lock, "locks", "show", "ended")
		c.mustRun("sessions", "end", strconv.FormatUint(lock.Holders[0].Session, 10), "--reason", "test")
		got := h.waitForExit()
		checkExit(t, "the holder of the ended session", got, 70)
		if h.isAlive() {
			t.Error("the wrapped command is still running after its session was ended, want it stopped")
		}
		if !regexp.MustCompile(`: session \d+ was ended by an operator \(\S+@\S+\): test; `).MatchString(got.err) {
			t.Errorf("the holder of the ended session: stderr is %q, want the session, the operator and the reason in it", got.err)
		}
	})

	t.Run("an interrupted waiter leaves the queue", func(t *testing.T) {
		h := c.holdLock("busy")
		waiter := c.newCommand("lock", "busy", "--", "true")
		if err := waiter.Start(); err != nil {
			t.Fatal(err)
		}
		waitUntil(t, "the waiter is in the queue", func() bool {
			var lock lockJSON
			c.mustRunJSON(&lock, "locks", "show", "busy")
			return len(lock.Waiters) == 1
		})
		_ = waiter.Process.Signal(syscall.SIGINT)
		_ = waiter.Wait()
		if code := codeOfProcess(waiter); code != 130 {
			t.Errorf("the interrupted waiter: got exit code %d, want 130", code)
		}
		var lock lockJSON
		c.mustRunJSON(&lock, "locks", "show", "busy")
		if len(lock.Waiters) != 0 {
			t.Errorf("after the waiter was interrupted, the waiters are %+v, want none", lock.Waiters)
		}
		if !h.isAlive() {
			t.Error("the holder's command has exited after the waiter was interrupted, want it still running")
		}
	})

	t.Run("--and holds both locks", func(t *testing.T) {
		h := c.holdLock("left", "--and", "right")
		for _, name := range []string{"left", "right"} {
			if got := c.runCommand("lock", name, "--try", "--", "true"); got.code != 75 {
				t.Errorf("lock --try of the held lock %s: got %v, want exit code 75", name, got)
			}
		}
		_ = h.cmd.Process.Signal(syscall.SIGTERM)
		if got := h.waitForExit(); got.code != 143 {
			t.Errorf("the holder after SIGTERM: got %v, want exit code 143", got)
		}
	})

	t.Run("a shared lock admits only shared requests", func(t *testing.T) {
		c.holdLock("doc", "--shared")
		if got := c.runCommand("lock", "doc", "--shared", "--try", "--", "true"); got.code != 0 {
			t.Errorf("a shared request for a shared lock: got %v, want exit code 0", got)
		}
		if got := c.runCommand("lock", "doc", "--try", "--", "true"); got.code != 75 {
			t.Errorf("an exclusive request for a shared lock: got %v, want exit code 75", got)
		}
	})

	t.Run("no update is lost", func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "count")
		if err := os.WriteFile(file, []byte("0\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		var all sync.WaitGroup
		for range 10 {
			all.Go(func() {
				got := runToExit(t, c.newCommand("lock", "count", "--", "sh",
					"-c", `n=$(cat "$0"); sleep 0.01; echo $((n+1)) > "$0"; echo $CONCH_TOKEN >> "$0.tokens"`, file))
				if got.code != 0 {
					t.Errorf("an increment under the lock: got %v, want exit code 0", got)
				}
			})
		}
		all.Wait()
		if got, _ := os.ReadFile(file); string(got) != "10\n" {
			t.Errorf("after 10 increments under the lock, the counter file contains %q, want %q", got, "10\n")
		}
		tokens, _ := os.ReadFile(file + ".tokens")
		last := 0
		for _, word := range strings.Fields(string(tokens)) {
			token, err := strconv.Atoi(word)
			if err != nil || token <= last {
				t.Errorf("the fencing tokens of successive holders are %q, want strictly increasing numbers", tokens)
				break
			}
			last = token
		}
	})

	t.Run("locks watch prints the grant and the release", func(t *testing.T) {
		watch := c.newCommand("locks", "watch", "seen", "--from-revision", "1")
		out, err := watch.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := watch.Start(); err != nil {
			t.Fatal(err)
		}
		c.mustRun("lock", "seen", "--", "true")
		lines := bufio.NewScanner(out)
		for _, want := range []string{"granted exclusive to session ", "released by session "} {
			if !lines.Scan() || !strings.Contains(lines.Text(), want) {
				t.Errorf("locks watch printed %q, want a line with %q", lines.Text(), want)
			}
		}
		_ = watch.Process.Signal(syscall.SIGINT)
		if err := watch.Wait(); err != nil {
			t.Errorf("locks watch ended with %v after SIGINT, want exit code 0", err)
		}
	})

	t.Run("leadership moves on transfer, crash and exit", func(t *testing.T) {
		observe := c.newCommand("elections", "observe", "primary")
		out, err := observe.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := observe.Start(); err != nil {
			t.Fatal(err)
		}
		lines := bufio.NewScanner(out)
		next := func(want string) {
			t.Helper()
			if !lines.Scan() || !strings.Contains(lines.Text(), want) {
				t.Errorf("elections observe printed %q, want a line with %q", lines.Text(), want)
			}
		}
		next("no leader")

		// 1. One candidate leads, and two wait.
		a := c.startHolder("elect", "primary", "--value", "a", "--ttl", "30s", "--kill-after", "100ms")
		a.waitForCommand()
		standing := func(n int) electionJSON {
			t.Helper()
			var e electionJSON
			waitUntil(t, fmt.Sprintf("%d candidates are waiting", n), func() bool {
				c.mustRunJSON(&e, "elections", "show", "primary")
				return len(e.Candidates) == n
			})
			return e
		}
		standing(0)
		b := c.startHolder("elect", "primary", "--value", "b", "--quiet", "--kill-after", "100ms")
		standing(1)
		d := c.startHolder("elect", "primary", "--value", "d", "--kill-after", "100ms")
		e := standing(2)
		if e.Leader.Value != "a" {
			t.Errorf("the leader's value is %q, want a", e.Leader.Value)
		}
		a.checkCommandEnv(t, "CONCH_TOKEN", strconv.FormatUint(e.Token, 10))
		a.checkCommandEnv(t, "CONCH_SESSION", strconv.FormatUint(e.Leader.Session, 10))
		a.checkCommandEnv(t, "CONCH_ELECTION", "primary")
		next("  a")
		got := c.runCommand("elect", "primary", "--try", "--", "true")
		if got.code != 75 || !strings.Contains(got.err, "primary is led by session ") {
			t.Errorf("elect --try while another candidate leads: got %v, want exit code 75 and %q in stderr",
				got, "primary is led by session ")
		}
		if got := c.runCommand("elect", "primary", "--wait", "50ms", "-E", "9", "--", "true"); got.code != 9 ||
			!strings.Contains(got.err, "led by session ") {
			t.Errorf("elect --wait while another candidate leads: got %v, want exit code 9 and %q in stderr", got, "led by session ")
		}

		// 2. A command that runs under the leadership sets the leader's value.
		proclaim := c.newCommand("elections", "proclaim", "primary", "a, ready")
		proclaim.Env = append(proclaim.Env, "CONCH_ELECTION=primary", "CONCH_TOKEN="+a.commandEnv("CONCH_TOKEN"))
		if got := runToExit(t, proclaim); got.code != 0 {
			t.Errorf("elections proclaim: got %v, want exit code 0", got)
		}
		next("  a, ready")

		// 3. Invalid operations are reported and change nothing.
		for says, args := range map[string][]string{
			"not the token of the leader": {"elections", "proclaim", "primary", "x", "--token", "999999"},
			"not the token":               {"elections", "resign", "primary", "--token", "999999"},
			"999999":                      {"elections", "transfer", "primary", "--to", "999999"},
			`show election "nobody-ever-led": it never had a leader`: {"elections", "show", "nobody-ever-led"},
			`history "nobody-ever-led": it never had a leader`:       {"elections", "history", "nobody-ever-led"},
			"it was never held": {"locks", "history", "nobody-ever-held"},
		} {
			if got := c.runCommand(args...); got.code != 1 || !strings.Contains(got.err, says) {
				t.Errorf("conch %q: got %v, want exit code 1 and %q in stderr", args, got, says)
			}
		}

		// 4. The leadership is transferred to the last candidate in the queue once the old leader's command has exited.
		// The old leader campaigns again.
		c.mustRun("elections", "transfer", "primary", "--to", "d", "--reason", "test")
		d.waitForCommand()
		next("no leader, the last one transferred")
		next("  d")
		d.checkCommandEnv(t, "CONCH_PREDECESSOR_ENDED", "transferred")
		d.checkCommandEnv(t, "CONCH_PREDECESSOR_VALUE", "a, ready")
		d.checkCommandEnv(t, "CONCH_PREDECESSOR_TOKEN", a.commandEnv("CONCH_TOKEN"))
		waitUntil(t, "the command of a has exited", func() bool { return !a.isAlive() })
		standing(2)

		// 5. The leader is killed, and its session is ended. The next candidate leads, and learns how its predecessor's term ended.
		if err := d.cmd.Process.Kill(); err != nil {
			t.Fatal(err)
		}
		d.waitForExit()
		c.mustRun("sessions", "end", d.commandEnv("CONCH_SESSION"), "--reason", "test")
		b.waitForCommand()
		next("no leader, the last one ended")
		next("  b")
		if b.commandEnv("CONCH_PREDECESSOR_ENDED") != "ended" || b.commandEnv("CONCH_PREDECESSOR_VALUE") != "d" {
			t.Errorf("candidate b has CONCH_PREDECESSOR_ENDED=%q and CONCH_PREDECESSOR_VALUE=%q, want ended and d",
				b.commandEnv("CONCH_PREDECESSOR_ENDED"), b.commandEnv("CONCH_PREDECESSOR_VALUE"))
		}

		// 6. The command of candidate b exits by itself, and candidate a leads again.
		if err := os.WriteFile(filepath.Join(b.dir, "end"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if got := b.waitForExit(); got.code != 0 || got.err != "" {
			t.Errorf("candidate b: got %v, want exit code 0 and empty stderr", got)
		}
		a.waitForCommand()
		next("  a")
		_ = a.cmd.Process.Signal(syscall.SIGTERM)
		got = a.waitForExit()
		checkExit(t, "candidate a after SIGTERM", got, 143, "lost leadership of primary: ", "; campaigning again\n")
		next("no leader, the last one released")
		_ = observe.Process.Signal(syscall.SIGINT)
		if err := observe.Wait(); err != nil {
			t.Errorf("elections observe ended with %v after SIGINT, want exit code 0", err)
		}

		var history struct {
			Tenures []struct {
				Term, Token  uint64
				Value, Ended string
			}
		}
		c.mustRunJSON(&history, "elections", "history", "primary")
		told := ""
		for i, x := range history.Tenures {
			told += x.Value + " " + x.Ended + "; "
			if x.Term != uint64(i+1) {
				t.Errorf("history entry %d has the term %d, want %d", i, x.Term, i+1)
			}
			if i > 0 && x.Token <= history.Tenures[i-1].Token {
				t.Errorf("history entry %d has the token %d, want more than the previous %d", i, x.Token, history.Tenures[i-1].Token)
			}
		}
		if want := "a, ready transferred; d ended; b released; a released; "; told != want {
			t.Errorf("elections history lists the values and end reasons %q, want %q", told, want)
		}
		if out := c.mustRun("elections", "ls", "prim"); !strings.Contains(out, "primary  4 ") {
			t.Errorf("elections ls: got %q, want %q in the output", out, "primary  4 ")
		}
	})

	t.Run("elect --once exits after a forced resignation", func(t *testing.T) {
		h := c.startHolder("elect", "short", "--once")
		h.waitForCommand()
		c.mustRun("elections", "resign", "short", "--reason", "test")
		got := h.waitForExit()
		checkExit(t, "elect --once after a forced resignation", got, 70, "lost leadership of short")
		if h.isAlive() {
			t.Error("elect --once after a forced resignation: the command is still running, want it stopped")
		}
	})

	t.Run("a resignation by the leader's command counts as a release", func(t *testing.T) {
		h := c.startHolder("elect", "own", "--once")
		h.waitForCommand()
		cmd := c.newCommand("elections", "resign", "own", "--reason", "enough")
		for _, name := range []string{"CONCH_ELECTION", "CONCH_TOKEN", "CONCH_SESSION"} {
			cmd.Env = append(cmd.Env, name+"="+h.commandEnv(name))
		}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("elections resign failed: %v: %s", err, out)
		}
		got := h.waitForExit()
		checkExit(t, "elect --once after its own resignation", got, 70, "enough")
		if h.isAlive() {
			t.Error("elect --once after its own resignation: the command is still running, want it stopped")
		}
		var history struct{ Tenures []struct{ Ended string } }
		c.mustRunJSON(&history, "elections", "history", "own")
		if len(history.Tenures) != 1 || history.Tenures[0].Ended != "released" {
			t.Errorf("the election history is %+v, want 1 entry that ended as released", history)
		}
	})

	t.Run("a higher priority preempts the leader", func(t *testing.T) {
		low := c.startHolder("elect", "ranked", "--value", "low")
		low.waitForCommand()
		high := c.startHolder("elect", "ranked", "--value", "high", "--priority", "5", "--preempt")
		high.waitForCommand()
		waitUntil(t, "the command of the preempted leader has exited", func() bool { return !low.isAlive() })
	})

	t.Run("elect without a command prints its state changes", func(t *testing.T) {
		stand := c.newCommand("elect", "watched", "-o", "json", "--value", "v")
		out, err := stand.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := stand.Start(); err != nil {
			t.Fatal(err)
		}
		lines := bufio.NewScanner(out)
		for i, want := range []string{"candidate", "leader", "lost", "candidate", "leader"} {
			if !lines.Scan() || !strings.Contains(lines.Text(), `"standing":"`+want+`"`) {
				t.Errorf("elect printed %q, want the state %s", lines.Text(), want)
			}
			if i == 1 {
				c.mustRun("elections", "resign", "watched")
			}
		}
		_ = stand.Process.Signal(syscall.SIGINT)
		if !lines.Scan() || !strings.Contains(lines.Text(), `"resigned"`) {
			t.Errorf("elect printed %q after SIGINT, want the state resigned", lines.Text())
		}
		if err := stand.Wait(); err != nil {
			t.Errorf("elect ended with %v after SIGINT, want exit code 0", err)
		}
	})

	t.Run("status, leader transfer, hash and sessions ls succeed", func(t *testing.T) {
		c := startCluster(t)
		var status struct {
			Leader string
			Nodes  []struct {
				Name    string
				Healthy bool
			}
		}
		waitUntil(t, "three nodes are healthy", func() bool {
			c.mustRunJSON(&status, "status")
			healthy := 0
			for _, n := range status.Nodes {
				if n.Healthy {
					healthy++
				}
			}
			return healthy == 3 && status.Leader != ""
		})
		other := "n1"
		if status.Leader == "n1" {
			other = "n2"
		}
		if out := c.mustRun("leader", "transfer", other); out != "led by "+other+"\n" {
			t.Errorf("leader transfer: got %q, want %q", out, "led by "+other+"\n")
		}
		if out := c.mustRun("hash"); !strings.HasSuffix(out, "all equal\n") {
			t.Errorf("hash: got %q, want output that ends with %q", out, "all equal\n")
		}
		c.mustRun("sessions", "ls")
	})

	t.Run("kv commands read, write and delete keys", func(t *testing.T) {
		c.mustRun("kv", "put", "k", "1", "--if-absent")
		if got := c.runCommand("kv", "put", "k", "2", "--if-absent"); got.code != 1 {
			t.Errorf("kv put --if-absent of an existing key: got %v, want exit code 1", got)
		}
		if out := c.mustRun("kv", "get", "k"); out != "1\n" {
			t.Errorf("kv get: got %q, want %q", out, "1\n")
		}
		txn := c.newCommand("kv", "txn")
		txn.Stdin = strings.NewReader("if value k = 1\nput k 3\nget k\n")
		if got := runToExit(t, txn); got.code != 0 {
			t.Errorf("kv txn with a true condition: got %v, want exit code 0", got)
		}
		c.mustRun("kv", "del", "k", "--if-value", "3")
		if got := c.runCommand("kv", "get", "k"); got.code != 1 {
			t.Errorf("kv get of a deleted key: got %v, want exit code 1", got)
		}
		if out := c.mustRun("kv", "history", "k"); strings.Count(out, "\n") != 3 || !strings.HasSuffix(out, "delete k\n") {
			t.Errorf("kv history printed %q, want 3 lines, the last with the deletion", out)
		}
		txn = c.newCommand("kv", "txn", "-o", "json")
		txn.Stdin = strings.NewReader("if version dir/a = 0\nput dir/a 1\nput dir/b 2\nget prefix dir/\n")
		if got := runToExit(t, txn); got.code != 0 || !strings.Contains(got.out, `"keys":[{"key":"dir/a"`) {
			t.Errorf("kv txn with get prefix: got %v, want exit code 0 and %q in stdout", got, `"keys":[{"key":"dir/a"`)
		}
		txn = c.newCommand("kv", "txn", "-o", "json")
		txn.Stdin = strings.NewReader("del prefix dir/\n")
		if got := runToExit(t, txn); got.code != 0 || !strings.Contains(got.out, `"deleted":2`) {
			t.Errorf("kv txn with del prefix: got %v, want exit code 0 and %q in stdout", got, `"deleted":2`)
		}
		for _, k := range []string{"s/1", "s/2", "s/3"} {
			c.mustRun("kv", "put", k, "v")
		}
		if out := c.mustRun("kv", "get", "s/", "--prefix", "--count-only"); out != "3\n" {
			t.Errorf("kv get --count-only: got %q, want %q", out, "3\n")
		}
		if out := c.mustRun("kv", "get", "s/", "--prefix", "--keys-only", "--descending", "--limit", "2"); out != "s/3\ns/2\n" {
			t.Errorf("kv get --descending: got %q, want %q", out, "s/3\ns/2\n")
		}
		c.mustRun("kv", "compact")
		if got := c.runCommand("kv", "watch", "k", "--from-revision", "1"); got.code != 1 || !strings.Contains(got.err, "compacted") {
			t.Errorf("kv watch from a compacted revision: got %v, want exit code 1 and %q in stderr", got, "compacted")
		}
	})

	t.Run("values round-trip", func(t *testing.T) { checkValuesRoundTrip(t, c) })
	t.Run("a put with a lost response takes effect once", func(t *testing.T) { checkPutWithLostResponse(t, c) })
	t.Run("kv edge cases", func(t *testing.T) { checkKVEdgeCases(t, c) })

	t.Run("kv watch runs a command for each change", func(t *testing.T) {
		dir := t.TempDir()
		var first struct{ Revision uint64 }
		c.mustRunJSON(&first, "kv", "put", "w", "1")
		c.mustRun("kv", "put", "w", "2")
		c.mustRun("kv", "del", "w")
		watch := c.newCommand("kv", "watch", "w", "--prev", "--from-revision", strconv.FormatUint(first.Revision, 10), "--",
			"sh",
			"-c", `echo "$CONCH_EVENT ${CONCH_VALUE-none} ${CONCH_PREV_VALUE-none}" >> seen; test "${CONCH_VALUE-none}" != last || exit 5`)
		var errs bytes.Buffer
		watch.Dir, watch.Stderr = dir, &errs
		if err := watch.Start(); err != nil {
			t.Fatal(err)
		}
		c.mustRun("kv", "put", "w", "last")
		_ = watch.Wait()
		seen, _ := os.ReadFile(filepath.Join(dir, "seen"))
		if want := "put 1 none\nput 2 1\ndelete none 2\nput last none\n"; string(seen) != want || watch.ProcessState.ExitCode() != 5 {
			t.Errorf("kv watch: got exit code %d and the events %q, want 5 and %q; stderr: %s",
				watch.ProcessState.ExitCode(), seen, want, errs.String())
		}
	})

	t.Run("bench succeeds with each load", func(t *testing.T) {
		for _, load := range []string{"own", "contended", "kv"} {
			out := c.mustRun("bench", load, "--clients", "4", "--duration", "300ms")
			t.Log(strings.ReplaceAll(out, "\n", " "))
		}
	})

	c.stopAndCheck()
	if got := c.runCommand("status", "--timeout", "500ms"); got.code != 69 {
		t.Errorf("status without a cluster: got %v, want exit code 69", got)
	}
}

// TestDevClusterKeepsKeysAcrossRestartWithDataDir checks that conch dev finds its data again when it is restarted with the same data
// directory.
func TestDevClusterKeepsKeysAcrossRestartWithDataDir(t *testing.T) {
	dir := t.TempDir()
	port := freePort(t)
	args := []string{"--data-dir", dir, "--nodes", "1", "--listen", "127.0.0.1:" + strconv.Itoa(port)}
	c := startCluster(t, args...)
	c.mustRun("kv", "put", "k", "kept")
	c.stopAndCheck()
	c = startCluster(t, args...)
	if out := c.mustRun("kv", "get", "k"); out != "kept\n" {
		t.Errorf("kv get after the restart: got %q, want %q", out, "kept\n")
	}
}

// freePort returns a port that is free, and whose peer port under conch dev is free too.
func freePort(t *testing.T) int {
	t.Helper()
	const peerPortOffset = 100
	for range 100 {
		client, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		port := client.Addr().(*net.TCPAddr).Port
		peer, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port+peerPortOffset))
		_ = client.Close()
		if err == nil {
			_ = peer.Close()
			return port
		}
	}
	t.Fatal("found no free pair of client and peer ports in 100 attempts")
	return 0
}

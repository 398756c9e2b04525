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
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/testing/testenv"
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
			t.Fatalf("conch dev printed %q and said: %s", text, errs.String())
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
		c.t.Errorf("conch dev: %v", err)
	}
	if left, _ := os.ReadDir(c.tmp); len(left) > 0 {
		c.t.Errorf("conch dev left its data: %v", left)
	}
}

// conchCommand returns a process that acts as conch. The process does not inherit the test's CONCH_ variables.
func conchCommand(args ...string) *exec.Cmd {
	cmd := exec.Command("/proc/self/exe", args...)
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
	cmd.Env = append(cmd.Env, "CONCH_ENDPOINTS="+c.endpoints, "CONCH_TIMEOUT="+waitTimeout.String())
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
		t.Fatal(err)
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
		c.t.Fatalf("conch %s: exit status %d: %s", strings.Join(args, " "), got.code, got.err)
	}
	return got.out
}

// mustRunJSON is like mustRun, and decodes the command's JSON output.
func (c *testCluster) mustRunJSON(into any, args ...string) {
	c.t.Helper()
	text := c.mustRun(append([]string{"-o", "json"}, args...)...)
	if err := json.Unmarshal([]byte(text), into); err != nil {
		c.t.Fatalf("conch %s: %v in %s", strings.Join(args, " "), err, text)
	}
}

// leaderEndpoint returns the endpoint of the Raft leader.
func (c *testCluster) leaderEndpoint() (endpoint string) {
	c.t.Helper()
	waitUntil(c.t, "a node leads", func() bool {
		var status struct {
			Nodes []struct{ Role, Endpoint string }
		}
		c.mustRunJSON(&status, "status")
		for _, n := range status.Nodes {
			if n.Role == "leader" {
				endpoint = n.Endpoint
			}
		}
		return endpoint != ""
	})
	return endpoint
}

// waitUntil waits until condition holds.
func waitUntil(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for end := time.Now().Add(waitTimeout); !condition(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("waited %v in vain until %s", waitTimeout, what)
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
		text, err := os.ReadFile(filepath.Join(h.dir, "pid"))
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

// waitForExit waits until the conch process exits.
func (h *holderProcess) waitForExit() commandResult {
	h.t.Helper()
	end := time.AfterFunc(waitTimeout, func() { _ = h.cmd.Process.Kill() })
	defer end.Stop()
	_ = h.cmd.Wait()
	return commandResult{code: codeOfProcess(h.cmd), err: h.errs.String()}
}

func (h *holderProcess) isAlive() bool {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", h.pid))
	return err == nil && !strings.Contains(string(text), ") Z ")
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

func TestCluster(t *testing.T) {
	begin := time.Now()
	c := startCluster(t)
	t.Logf("ready after %v", time.Since(begin))

	t.Run("a lock from acquire to history", func(t *testing.T) {
		h := c.holdLock("backup", "--label", "job=nightly")
		var lock lockJSON
		c.mustRunJSON(&lock, "locks", "show", "backup")
		if len(lock.Holders) != 1 || lock.Holders[0].Labels["job"] != "nightly" ||
			lock.Holders[0].Labels["pid"] != strconv.Itoa(h.cmd.Process.Pid) {
			t.Errorf("locks show: %+v", lock)
		}
		token := strconv.FormatUint(lock.Token, 10)
		if got := c.runCommand("token", "check", "backup", token); got.code != 0 {
			t.Errorf("token check: exit status %d: %s%s", got.code, got.out, got.err)
		}
		if got := c.runCommand("token", "check", "backup", "999999"); got.code != 1 {
			t.Errorf("token check of a wrong one: exit status %d: %s%s", got.code, got.out, got.err)
		}
		if out := c.mustRun("locks", "ls"); !strings.Contains(out, "backup") {
			t.Errorf("locks ls: %s", out)
		}
		got := c.runCommand("lock", "backup", "--try", "--", "true")
		if got.code != 75 || !strings.Contains(got.err, "backup is held by session ") ||
			!strings.Contains(got.err, "token "+token+", you would be 1st") {
			t.Errorf("try: exit status %d: %s", got.code, got.err)
		}
		if got := c.runCommand("lock", "backup", "--wait", "50ms", "-E", "9", "--", "true"); got.code != 9 ||
			!strings.Contains(got.err, "held by session ") {
			t.Errorf("wait: exit status %d: %s", got.code, got.err)
		}
		if err := os.WriteFile(filepath.Join(h.dir, "end"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if got := h.waitForExit(); got.code != 0 || got.err != "" {
			t.Errorf("holder: exit status %d: %s", got.code, got.err)
		}
		var history struct{ Tenures []struct{ Ended string } }
		c.mustRunJSON(&history, "locks", "history", "backup")
		if len(history.Tenures) != 1 || history.Tenures[0].Ended != "released" {
			t.Errorf("history: %+v", history)
		}
		if got := c.runCommand("token", "check", "backup", token); got.code != 1 {
			t.Errorf("token check after the release: exit status %d: %s%s", got.code, got.out, got.err)
		}
	})

	t.Run("what others and the log are told", func(t *testing.T) {
		for flags, want := range map[string]string{"": "sh", "--show-args": "sh -c env | grep ^CONCH_ > env; "} {
			h := c.holdLock("told"+flags, append([]string{"--label", "job=nightly"}, strings.Fields(flags)...)...)
			var lock lockJSON
			c.mustRunJSON(&lock, "locks", "show", "told"+flags)
			if got := lock.Holders[0].Labels["cmd"]; !strings.HasPrefix(got, want) || (flags == "" && got != want) {
				t.Errorf("%s: the command is shown as %q, want %q", flags, got, want)
			}
			if got := c.runCommand("lock", "told"+flags, "--try", "-E", "0", "--quiet", "--", "true"); got != (commandResult{}) {
				t.Errorf("held, with --quiet: %+v", got)
			}
			_ = h.cmd.Process.Signal(syscall.SIGTERM)
			h.waitForExit()
		}
		got := c.runCommand("lock", "told", "--quiet", "--", "sh", "-c", "echo out; echo wrong >&2; exit 3")
		if got != (commandResult{3, "out\n", "wrong\n"}) {
			t.Errorf("the output of a command under --quiet: %+v", got)
		}
	})

	t.Run("exit status", func(t *testing.T) {
		for script, want := range map[string]int{"exit 3": 3, "kill -KILL $$": 137} {
			if got := c.runCommand("lock", "x", "--", "sh", "-c", script); got.code != want {
				t.Errorf("%s: exit status %d, want %d: %s", script, got.code, want, got.err)
			}
		}
	})

	t.Run("exit status without a reader of messages", func(t *testing.T) {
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
			t.Errorf("exit status %d, want 75", code)
		}
	})

	t.Run("broken", func(t *testing.T) {
		h := c.holdLock("broken")
		var lock lockJSON
		c.mustRunJSON(&lock, "locks", "show", "broken")
		if got := c.runCommand("locks", "break", "broken", "--token", "999999", "--reason", "test"); got.code != 1 || !h.isAlive() {
			t.Errorf("break with a wrong token: exit status %d, %s", got.code, got.err)
		}
		c.mustRun("locks", "break", "broken", "--token", strconv.FormatUint(lock.Token, 10), "--reason", "test")
		if got := h.waitForExit(); got.code != 70 || !strings.Contains(got.err, "lost lock broken") || h.isAlive() {
			t.Errorf("exit status %d: %s", got.code, got.err)
		}
	})

	t.Run("session ended", func(t *testing.T) {
		// Connect to the leader directly, because a client that is still switching to the leader does not learn why its
		// session ended.
		h := c.holdLock("ended", "--endpoints", c.leaderEndpoint())
		var lock lockJSON
		c.mustRunJSON(&lock, "locks", "show", "ended")
		c.mustRun("sessions", "end", strconv.FormatUint(lock.Holders[0].Session, 10), "--reason", "test")
		got := h.waitForExit()
		if got.code != 70 || h.isAlive() ||
			!regexp.MustCompile(`: session \d+ was ended by an operator \(\S+@\S+\): test; `).MatchString(got.err) {
			t.Errorf("exit status %d: %s", got.code, got.err)
		}
	})

	t.Run("killed", func(t *testing.T) {
		h := c.holdLock("killed", "--ttl", "3s")
		if err := h.cmd.Process.Kill(); err != nil {
			t.Fatal(err)
		}
		h.waitForExit()
		waitUntil(t, "the command is gone", func() bool { return !h.isAlive() })
		if got := c.runCommand("lock", "killed", "--wait", "3m", "--", "true"); got.code != 0 {
			t.Errorf("exit status %d: %s", got.code, got.err)
		}
	})

	t.Run("stopped past its time to live", func(t *testing.T) {
		h := c.holdLock("stopped", "--ttl", "3s")
		if err := h.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
		waitUntil(t, "the guard stops the command", func() bool { return !h.isAlive() })
		if got := c.runCommand("lock", "stopped", "--wait", "3m", "--", "true"); got.code != 0 {
			t.Errorf("next one: exit status %d: %s", got.code, got.err)
		}
		if err := h.cmd.Process.Signal(syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
		if got := h.waitForExit(); got.code != 70 {
			t.Errorf("exit status %d: %s", got.code, got.err)
		}
	})

	t.Run("interrupted while waiting", func(t *testing.T) {
		h := c.holdLock("busy")
		waiter := c.newCommand("lock", "busy", "--", "true")
		if err := waiter.Start(); err != nil {
			t.Fatal(err)
		}
		waitUntil(t, "it is in line", func() bool {
			var lock lockJSON
			c.mustRunJSON(&lock, "locks", "show", "busy")
			return len(lock.Waiters) == 1
		})
		_ = waiter.Process.Signal(syscall.SIGINT)
		_ = waiter.Wait()
		if code := codeOfProcess(waiter); code != 130 {
			t.Errorf("exit status %d, want 130", code)
		}
		var lock lockJSON
		c.mustRunJSON(&lock, "locks", "show", "busy")
		if len(lock.Waiters) != 0 || !h.isAlive() {
			t.Errorf("it is still in line: %+v", lock)
		}
	})

	t.Run("several locks at once", func(t *testing.T) {
		h := c.holdLock("left", "--and", "right")
		for _, name := range []string{"left", "right"} {
			if got := c.runCommand("lock", name, "--try", "--", "true"); got.code != 75 {
				t.Errorf("%s: exit status %d: %s", name, got.code, got.err)
			}
		}
		_ = h.cmd.Process.Signal(syscall.SIGTERM)
		if got := h.waitForExit(); got.code != 143 {
			t.Errorf("exit status %d: %s", got.code, got.err)
		}
	})

	t.Run("shared", func(t *testing.T) {
		c.holdLock("doc", "--shared")
		if got := c.runCommand("lock", "doc", "--shared", "--try", "--", "true"); got.code != 0 {
			t.Errorf("shared beside shared: exit status %d: %s", got.code, got.err)
		}
		if got := c.runCommand("lock", "doc", "--try", "--", "true"); got.code != 75 {
			t.Errorf("exclusive beside shared: exit status %d: %s", got.code, got.err)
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
					t.Errorf("exit status %d: %s", got.code, got.err)
				}
			})
		}
		all.Wait()
		if got, _ := os.ReadFile(file); string(got) != "10\n" {
			t.Errorf("counted to %q, not 10", got)
		}
		tokens, _ := os.ReadFile(file + ".tokens")
		last := 0
		for _, word := range strings.Fields(string(tokens)) {
			token, err := strconv.Atoi(word)
			if err != nil || token <= last {
				t.Errorf("tokens %q do not rise", tokens)
				break
			}
			last = token
		}
	})

	t.Run("watch", func(t *testing.T) {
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
				t.Errorf("line %q, want %q", lines.Text(), want)
			}
		}
		_ = watch.Process.Signal(syscall.SIGINT)
		if err := watch.Wait(); err != nil {
			t.Errorf("an interrupted watch: %v", err)
		}
	})

	t.Run("an election from standing to history", func(t *testing.T) {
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
				t.Errorf("observed %q, want %q", lines.Text(), want)
			}
		}
		next("no leader")

		// 1. One candidate leads, and two wait.
		a := c.startHolder("elect", "primary", "--value", "a", "--ttl", "30s", "--kill-after", "100ms")
		a.waitForCommand()
		standing := func(n int) electionJSON {
			t.Helper()
			var e electionJSON
			waitUntil(t, fmt.Sprintf("%d wait", n), func() bool {
				c.mustRunJSON(&e, "elections", "show", "primary")
				return len(e.Candidates) == n
			})
			return e
		}
		standing(0)
		b := c.startHolder("elect", "primary", "--value", "b", "--quiet", "--ttl", "30s", "--kill-after", "100ms")
		standing(1)
		d := c.startHolder("elect", "primary", "--value", "d", "--ttl", "6s", "--kill-after", "100ms")
		e := standing(2)
		if e.Leader.Value != "a" || a.commandEnv("CONCH_TOKEN") != strconv.FormatUint(e.Token, 10) ||
			a.commandEnv("CONCH_SESSION") != strconv.FormatUint(e.Leader.Session, 10) || a.commandEnv("CONCH_ELECTION") != "primary" {
			t.Errorf("elections show: %+v; the command has token %s of session %s",
				e, a.commandEnv("CONCH_TOKEN"), a.commandEnv("CONCH_SESSION"))
		}
		next("  a")
		got := c.runCommand("elect", "primary", "--try", "--", "true")
		if got.code != 75 || !strings.Contains(got.err, "primary is led by session ") {
			t.Errorf("try: exit status %d: %s", got.code, got.err)
		}
		if got := c.runCommand("elect", "primary", "--wait", "50ms", "-E", "9", "--", "true"); got.code != 9 ||
			!strings.Contains(got.err, "led by session ") {
			t.Errorf("wait: exit status %d: %s", got.code, got.err)
		}

		// 2. A command that runs under the leadership sets the leader's value.
		proclaim := c.newCommand("elections", "proclaim", "primary", "a, ready")
		proclaim.Env = append(proclaim.Env, "CONCH_ELECTION=primary", "CONCH_TOKEN="+a.commandEnv("CONCH_TOKEN"))
		if got := runToExit(t, proclaim); got.code != 0 {
			t.Errorf("proclaim: exit status %d: %s", got.code, got.err)
		}
		next("  a, ready")

		// 3. Invalid operations are reported and change nothing.
		for says, args := range map[string][]string{
			"not the token of the current leader": {"elections", "proclaim", "primary", "x", "--token", "999999"},
			"not the token":                       {"elections", "resign", "primary", "--token", "999999"},
			"999999":                              {"elections", "transfer", "primary", "--to", "999999"},
			"no election":                         {"elections", "show", "nobody-ever-led"},
			"no history of an election":           {"elections", "history", "nobody-ever-led"},
			"no history of a lock":                {"locks", "history", "nobody-ever-held"},
		} {
			if got := c.runCommand(args...); got.code != 1 {
				t.Errorf("%q: exit status %d: %s (%s)", args, got.code, got.err, says)
			}
		}

		// 4. The leadership is transferred to the last candidate in the queue once the old leader's command has exited.
		// The old leader campaigns again.
		c.mustRun("elections", "transfer", "primary", "--to", "d", "--reason", "test")
		d.waitForCommand()
		next("no leader, the last one transferred")
		next("  d")
		if d.commandEnv("CONCH_PREDECESSOR_ENDED") != "transferred" || d.commandEnv("CONCH_PREDECESSOR_VALUE") != "a, ready" ||
			d.commandEnv("CONCH_PREDECESSOR_TOKEN") != a.commandEnv("CONCH_TOKEN") {
			t.Errorf("d was told of its predecessor: %s, %q, %s",
				d.commandEnv("CONCH_PREDECESSOR_ENDED"), d.commandEnv("CONCH_PREDECESSOR_VALUE"), d.commandEnv("CONCH_PREDECESSOR_TOKEN"))
		}
		waitUntil(t, "the command of a is gone", func() bool { return !a.isAlive() })
		standing(2)

		// 5. The leader is killed. The next candidate leads, and learns how its predecessor's term ended.
		begin := time.Now()
		if err := d.cmd.Process.Kill(); err != nil {
			t.Fatal(err)
		}
		d.waitForExit()
		b.waitForCommand()
		t.Logf("b runs %v after d was killed", time.Since(begin))
		next("no leader, the last one expired")
		next("  b")
		if b.commandEnv("CONCH_PREDECESSOR_ENDED") != "expired" || b.commandEnv("CONCH_PREDECESSOR_VALUE") != "d" {
			t.Errorf("b was told of its predecessor: %s, %q",
				b.commandEnv("CONCH_PREDECESSOR_ENDED"), b.commandEnv("CONCH_PREDECESSOR_VALUE"))
		}

		// 6. The command of candidate b exits by itself, and candidate a leads again.
		if err := os.WriteFile(filepath.Join(b.dir, "end"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if got := b.waitForExit(); got.code != 0 || got.err != "" {
			t.Errorf("b: exit status %d: %s", got.code, got.err)
		}
		a.waitForCommand()
		next("  a")
		_ = a.cmd.Process.Signal(syscall.SIGTERM)
		if got := a.waitForExit(); got.code != 143 || !strings.Contains(got.err, "lost leadership of primary: ") ||
			!strings.Contains(got.err, "; campaigning again\n") {
			t.Errorf("a: exit status %d: %s", got.code, got.err)
		}
		next("no leader, the last one released")
		_ = observe.Process.Signal(syscall.SIGINT)
		if err := observe.Wait(); err != nil {
			t.Errorf("an interrupted observer: %v", err)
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
			if x.Term != uint64(i+1) || (i > 0 && x.Token <= history.Tenures[i-1].Token) {
				t.Errorf("terms and tokens do not rise: %+v", history.Tenures)
			}
		}
		if told != "a, ready transferred; d expired; b released; a released; " {
			t.Errorf("history: %s", told)
		}
		if out := c.mustRun("elections", "ls", "prim"); !strings.Contains(out, "primary  4 ") {
			t.Errorf("elections ls: %s", out)
		}
	})

	t.Run("elect once", func(t *testing.T) {
		h := c.startHolder("elect", "short", "--once")
		h.waitForCommand()
		c.mustRun("elections", "resign", "short", "--reason", "test")
		if got := h.waitForExit(); got.code != 70 || !strings.Contains(got.err, "lost leadership of short") || h.isAlive() {
			t.Errorf("exit status %d: %s", got.code, got.err)
		}
	})

	t.Run("resigned by its own command", func(t *testing.T) {
		h := c.startHolder("elect", "own", "--once")
		h.waitForCommand()
		cmd := c.newCommand("elections", "resign", "own", "--reason", "enough")
		for _, name := range []string{"CONCH_ELECTION", "CONCH_TOKEN", "CONCH_SESSION"} {
			cmd.Env = append(cmd.Env, name+"="+h.commandEnv(name))
		}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		if got := h.waitForExit(); got.code != 70 || !strings.Contains(got.err, "enough") || h.isAlive() {
			t.Errorf("exit status %d: %s", got.code, got.err)
		}
		var history struct{ Tenures []struct{ Ended string } }
		c.mustRunJSON(&history, "elections", "history", "own")
		if len(history.Tenures) != 1 || history.Tenures[0].Ended != "released" {
			t.Errorf("history: %+v", history)
		}
	})

	t.Run("priority", func(t *testing.T) {
		low := c.startHolder("elect", "ranked", "--value", "low")
		low.waitForCommand()
		high := c.startHolder("elect", "ranked", "--value", "high", "--priority", "5", "--preempt")
		high.waitForCommand()
		waitUntil(t, "the command of low is gone", func() bool { return !low.isAlive() })
	})

	t.Run("standings", func(t *testing.T) {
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
				t.Errorf("line %q, want %s", lines.Text(), want)
			}
			if i == 1 {
				c.mustRun("elections", "resign", "watched")
			}
		}
		_ = stand.Process.Signal(syscall.SIGINT)
		if !lines.Scan() || !strings.Contains(lines.Text(), `"resigned"`) {
			t.Errorf("line %q, want resigned", lines.Text())
		}
		if err := stand.Wait(); err != nil {
			t.Error(err)
		}
	})

	t.Run("status, leader, hash, sessions", func(t *testing.T) {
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
			t.Errorf("leader transfer: %s", out)
		}
		if out := c.mustRun("hash"); !strings.HasSuffix(out, "all equal\n") {
			t.Errorf("hash: %s", out)
		}
		c.mustRun("sessions", "ls")
	})

	t.Run("keys", func(t *testing.T) {
		c.mustRun("kv", "put", "k", "1", "--if-absent")
		if got := c.runCommand("kv", "put", "k", "2", "--if-absent"); got.code != 1 {
			t.Errorf("exit status %d: %s", got.code, got.err)
		}
		if out := c.mustRun("kv", "get", "k"); out != "1\n" {
			t.Errorf("kv get: %q", out)
		}
		txn := c.newCommand("kv", "txn")
		txn.Stdin = strings.NewReader("if value k = 1\nput k 3\nget k\n")
		if got := runToExit(t, txn); got.code != 0 {
			t.Errorf("txn: exit status %d: %s%s", got.code, got.out, got.err)
		}
		c.mustRun("kv", "del", "k", "--if-value", "3")
		if got := c.runCommand("kv", "get", "k"); got.code != 1 {
			t.Errorf("exit status %d: %s", got.code, got.err)
		}
		if out := c.mustRun("kv", "history", "k"); strings.Count(out, "\n") != 3 || !strings.HasSuffix(out, "delete k\n") {
			t.Errorf("history: %s", out)
		}
		txn = c.newCommand("kv", "txn", "-o", "json")
		txn.Stdin = strings.NewReader("if version dir/a = 0\nput dir/a 1\nput dir/b 2\nget prefix dir/\n")
		if got := runToExit(t, txn); got.code != 0 || !strings.Contains(got.out, `"keys":[{"key":"dir/a"`) {
			t.Errorf("txn: exit status %d: %s%s", got.code, got.out, got.err)
		}
		txn = c.newCommand("kv", "txn", "-o", "json")
		txn.Stdin = strings.NewReader("del prefix dir/\n")
		if got := runToExit(t, txn); got.code != 0 || !strings.Contains(got.out, `"deleted":2`) {
			t.Errorf("txn: exit status %d: %s%s", got.code, got.out, got.err)
		}
		for _, k := range []string{"s/1", "s/2", "s/3"} {
			c.mustRun("kv", "put", k, "v")
		}
		if out := c.mustRun("kv", "get", "s/", "--prefix", "--count-only"); out != "3\n" {
			t.Errorf("count: %q", out)
		}
		if out := c.mustRun("kv", "get", "s/", "--prefix", "--keys-only", "--descending", "--limit", "2"); out != "s/3\ns/2\n" {
			t.Errorf("descending: %q", out)
		}
		c.mustRun("kv", "compact")
		if got := c.runCommand("kv", "watch", "k", "--from-revision", "1"); got.code != 1 || !strings.Contains(got.err, "compacted") {
			t.Errorf("watch of what is gone: exit status %d: %s%s", got.code, got.out, got.err)
		}
	})

	t.Run("values as typed", func(t *testing.T) { checkValuesRoundTrip(t, c) })
	t.Run("a put over a lost answer", func(t *testing.T) { checkPutWithLostResponse(t, c) })
	t.Run("keys of a user", func(t *testing.T) { checkKVEdgeCases(t, c) })

	t.Run("a command for each change of a key", func(t *testing.T) {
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
			t.Errorf("exit status %d, saw %q, want %q: %s", watch.ProcessState.ExitCode(), seen, want, errs.String())
		}
	})

	t.Run("bench", func(t *testing.T) {
		for _, load := range []string{"own", "contended", "kv"} {
			out := c.mustRun("bench", load, "--clients", "4", "--duration", "300ms")
			t.Log(strings.ReplaceAll(out, "\n", " "))
		}
	})

	c.stopAndCheck()
	if got := c.runCommand("status", "--timeout", "500ms"); got.code != 69 {
		t.Errorf("status without a cluster: exit status %d: %s", got.code, got.err)
	}
}

// TestDevKeepsItsData checks that conch dev finds its data again when it is restarted with the same data directory.
func TestDevKeepsItsData(t *testing.T) {
	dir := t.TempDir()
	port := freePort(t)
	args := []string{"--data-dir", dir, "--nodes", "1", "--listen", "127.0.0.1:" + strconv.Itoa(port)}
	c := startCluster(t, args...)
	c.mustRun("kv", "put", "k", "kept")
	c.stopAndCheck()
	c = startCluster(t, args...)
	if out := c.mustRun("kv", "get", "k"); out != "kept\n" {
		t.Errorf("kv get: %q", out)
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
	t.Fatal("no two ports are free")
	return 0
}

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
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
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

// startOneNode makes a test parallel, and gives it a cluster without elections, which would make the outcome of a write unknown.
func startOneNode(t *testing.T) *testCluster {
	t.Helper()
	tier.Require(t, tier.CI, "starts a node and many commands")
	t.Parallel()
	return startCluster(t, "--nodes", "1")
}

func startCluster(t *testing.T, args ...string) *testCluster {
	t.Helper()
	return startServer(t, append([]string{"dev", "--listen", "127.0.0.1:0"}, args...)...)
}

// startServer runs conch dev or conch serve, and waits until it is ready.
func startServer(t *testing.T, args ...string) *testCluster {
	t.Helper()
	c := &testCluster{t: t, tmp: t.TempDir()}
	c.cmd = conchCommand(args...)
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
	for kv := range strings.SplitSeq(string(text), "\n") {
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

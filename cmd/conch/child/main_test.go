//go:build linux

package child

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conch-lock/conch/testkit/testenv"
)

// waitTimeout limits every wait for a condition.
const waitTimeout = testenv.Timeout

// TestMain also lets the test binary act as conch: as the guard, and as a process that calls Run and prints the result.
func TestMain(m *testing.M) {
	if os.Getenv("CHILD_RUN") != "" {
		os.Exit(playConch(os.Args[1:]))
	}
	if os.Getenv("CHILD_LISTEN") != "" {
		playWithoutCommand()
		return
	}
	testenv.Reset()
	os.Setenv("GORACE", "atexit_sleep_ms=0") // the race detector delays every exit by a second
	os.Exit(m.Run())
}

// playWithoutCommand waits until a signal arrives or the file "end" exists, and writes the received signal to the file
// "heard".
func playWithoutCommand() {
	signals, stop := ListenForStarter()
	defer stop()
	_ = os.WriteFile("listens", []byte("yes"), 0o644)
	heard := "nothing"
	for end := false; !end; {
		select {
		case s := <-signals:
			heard, end = s.String(), true
		case <-time.After(10 * time.Millisecond):
			_, err := os.Stat("end")
			end = err == nil
		}
	}
	_ = os.WriteFile("heard", []byte(heard), 0o644)
}

// reportStart returns a channel for Spec.Hints, and creates the file "start-reported" when Run first receives from the channel.
// Run does so only after the guard has reported the command's start. The hint 0 has no effect.
func reportStart() <-chan syscall.Signal {
	hints := make(chan syscall.Signal)
	go func() {
		hints <- 0
		_ = os.WriteFile("start-reported", []byte("yes"), 0o644) // If this fails, the test's wait times out.
	}()
	return hints
}

// playConch acts as conch, and runs args as the command. Environment variables configure the simulated lock.
//
// The lock is lost when the pipe at descriptor CHILD_LOST closes. The lock's deadline is CHILD_DEADLINE after the start,
// or keeps moving forward if CHILD_ROLLING is set. CHILD_EVERY is the interval between deadline queries, and each query
// appends a byte to the file CHILD_ASKED. CHILD_GRACE limits how long the command may run after a loss. CHILD_LEFTOVERS
// and CHILD_MARK set the Leftovers and MarkerVariables options.
func playConch(args []string) int {
	signals, stop := Listen()
	defer stop()
	spec := Spec{Args: args, Env: os.Environ(), Signals: signals, KillAfter: waitTimeout}
	if d, err := time.ParseDuration(os.Getenv("CHILD_KILL_AFTER")); err == nil {
		spec.KillAfter = d
	}
	spec.Overrun = spec.KillAfter
	if d, err := time.ParseDuration(os.Getenv("CHILD_GRACE")); err == nil {
		spec.Overrun, spec.Until = d, func() time.Time { return time.Now().Add(d) }
	}
	spec.Leftovers = map[string]Leftovers{"wait": AwaitLeftovers, "leave": LeaveLeftovers}[os.Getenv("CHILD_LEFTOVERS")]
	if mark := os.Getenv("CHILD_MARK"); mark != "" {
		spec.MarkerVariables = []string{"CHILD_MARK=" + mark}
	}
	spec.Unstoppable = func(ps []Process, lost bool) {
		for _, p := range ps {
			fmt.Fprintf(os.Stderr, "unstoppable: %v: %s, lost=%t\n", p, p.Reason, lost)
		}
	}
	if d, err := time.ParseDuration(os.Getenv("CHILD_DEADLINE")); err == nil {
		fixed := time.Now().Add(d)
		spec.Deadline = func() time.Time { return fixed }
		spec.DeadlineEvery = 10 * time.Millisecond
	}
	if d, err := time.ParseDuration(os.Getenv("CHILD_ROLLING")); err == nil {
		spec.Deadline = func() time.Time { return time.Now().Add(d) }
		spec.DeadlineEvery = d / 10
	}
	if d, err := time.ParseDuration(os.Getenv("CHILD_EVERY")); err == nil {
		spec.DeadlineEvery = d
	}
	if name := os.Getenv("CHILD_ASKED"); name != "" {
		asked, err := os.Create(name)
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer asked.Close()
		deadline := spec.Deadline
		spec.Deadline = func() time.Time {
			_, _ = asked.Write([]byte{'.'})
			return deadline()
		}
	}
	if fd, err := strconv.Atoi(os.Getenv("CHILD_LOST")); err == nil {
		syscall.CloseOnExec(fd)
		lost := make(chan struct{})
		spec.Lost = lost
		spec.Hints = reportStart()
		go func() {
			_, _ = os.NewFile(uintptr(fd), "lost").Read(make([]byte, 1))
			close(lost)
		}()
	}
	var err error
	spec.Path, err = Lookup(args[0])
	if err == nil {
		var r Result
		r, err = Run(spec)
		if r.NotStarted {
			fmt.Fprintln(os.Stderr, "result: not started")
			return 1
		}
		if err == nil {
			fmt.Fprintf(os.Stderr, "result: code=%d lost=%t killed=%t guard-died=%t left=%d\n",
				r.Code, r.Lost, r.Killed, r.GuardDied, len(r.Leftovers))
			if r.Signal != 0 {
				Die(r.Signal)
			}
			return r.Code
		}
	}
	fmt.Fprintln(os.Stderr, err)
	if start, ok := errors.AsType[*StartError](err); ok {
		return start.ExitCode()
	}
	return 1
}

// conchProcess is a process that acts as conch. The output of the process is collected in files.
type conchProcess struct {
	t        *testing.T
	dir      string // the working directory of the command
	cmd      *exec.Cmd
	loseLock func() // makes the process lose the lock
	done     chan struct{}
}

// detachPrefix is the command prefix with which a test process leaves CMD's process group. The prefix is empty for the
// portable supervisor, which cannot follow such a process.
var detachPrefix = map[bool]string{false: "setsid "}[Portable]

// requireNative skips a test of a guarantee that the portable supervisor does not give.
func requireNative(t *testing.T, limit string) {
	t.Helper()
	if Portable {
		t.Skip("the portable supervisor " + limit)
	}
}

// startConch runs script with sh under a lock.
func startConch(t *testing.T, script string, env ...string) *conchProcess {
	t.Helper()
	return startConchArgs(t, []string{"/bin/sh", "-c", script}, env...)
}

func startConchArgs(t *testing.T, args []string, env ...string) *conchProcess {
	t.Helper()
	c := &conchProcess{t: t, dir: t.TempDir(), done: make(chan struct{})}
	lostRead, lostWrite, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	c.loseLock = func() { lostWrite.Close() }
	c.cmd = exec.Command("/proc/self/exe", args...)
	c.cmd.Dir = c.dir
	c.cmd.Env = append(os.Environ(), append([]string{"CHILD_RUN=1", "CHILD_LOST=3"}, env...)...)
	c.cmd.ExtraFiles = []*os.File{lostRead}
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // without the terminal of this test
	c.cmd.Stdout, c.cmd.Stderr = c.createFile("stdout"), c.createFile("stderr")
	if err := c.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lostRead.Close()
	go func() {
		_ = c.cmd.Wait()
		close(c.done)
	}()
	t.Cleanup(func() {
		_ = c.cmd.Process.Kill()
		<-c.done
		lostWrite.Close()
	})
	return c
}

func (c *conchProcess) createFile(name string) *os.File {
	f, err := os.Create(filepath.Join(c.dir, name))
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { f.Close() })
	return f
}

func (c *conchProcess) readFile(name string) string {
	b, _ := os.ReadFile(filepath.Join(c.dir, name))
	return string(b)
}

// waitUntil waits until condition holds.
func (c *conchProcess) waitUntil(what string, condition func() bool) {
	c.t.Helper()
	for end := time.Now().Add(waitTimeout); !condition(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(end) {
			c.t.Fatalf("timed out after %v waiting until %s\nstdout: %s\nstderr: %s",
				waitTimeout, what, c.readFile("stdout"), c.readFile("stderr"))
		}
	}
}

// waitForPIDs waits until the command has written n process ids to the file "pids", one per line, and returns the ids.
func (c *conchProcess) waitForPIDs(n int) []int {
	c.t.Helper()
	var out []int
	c.waitUntil(fmt.Sprintf("%d process ids are in the file pids", n), func() bool {
		out = nil
		text := c.readFile("pids")
		if !strings.HasSuffix(text, "\n") {
			return false
		}
		for in := bufio.NewScanner(strings.NewReader(text)); in.Scan(); {
			if pid, err := strconv.Atoi(in.Text()); err == nil {
				out = append(out, pid)
			}
		}
		return len(out) == n
	})
	return out
}

// waitUntilDead waits until none of the processes is alive.
func (c *conchProcess) waitUntilDead(pids ...int) {
	c.t.Helper()
	for _, pid := range pids {
		c.waitUntil(fmt.Sprintf("process %d has exited", pid), func() bool { return !isAlive(pid) })
	}
}

func isAlive(pid int) bool {
	p, ok := readProc(pid)
	return ok && !p.zombie
}

// waitForExit waits until the process exits, and returns the exit code and the reported result.
func (c *conchProcess) waitForExit() (code int, result string) {
	c.t.Helper()
	select {
	case <-c.done:
	case <-time.After(waitTimeout):
		c.t.Fatalf("conch did not exit within %v\nstdout: %s\nstderr: %s", waitTimeout, c.readFile("stdout"), c.readFile("stderr"))
	}
	for line := range strings.SplitSeq(c.readFile("stderr"), "\n") {
		if after, ok := strings.CutPrefix(line, "result: "); ok {
			result = after
		}
	}
	status := unix.WaitStatus(c.cmd.ProcessState.Sys().(syscall.WaitStatus))
	return exitCode(status), result
}

// guardPID returns the process id of the guard process.
func (c *conchProcess) guardPID() int {
	c.t.Helper()
	// The command can run before conch knows of it. A portable supervisor that is stopped or killed then would leave it running.
	c.waitUntil("conch knows that the command has started", func() bool { return c.readFile("start-reported") != "" })
	pid := 0
	c.waitUntil("the supervisor process has started", func() bool {
		for _, p := range processesByParent()[c.cmd.Process.Pid] {
			pid = p.pid
		}
		return pid != 0
	})
	return pid
}

func (c *conchProcess) sendSignal(sig unix.Signal) {
	c.t.Helper()
	if err := c.cmd.Process.Signal(syscall.Signal(sig)); err != nil {
		c.t.Fatal(err)
	}
}

//go:build unix

package rules

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// outcomeOfExitCode translates the exit codes of the command into the outcomes that the other workers print.
var outcomeOfExitCode = map[int]string{0: "done", 69: "error unavailable", 70: "lost", 75: "not-granted"}

// A process is a running program, with all that it and its children have printed.
type process struct {
	t     *testing.T
	cmd   *exec.Cmd
	input io.Writer

	mu    sync.Mutex
	lines []line
}

type line struct {
	at   time.Time
	text string
}

// startProcess starts a program. After its exit, the output gets the line "exited", and for the conch command also a line "ended".
func startProcess(t *testing.T, args, env []string, isCommand bool) *process {
	p := &process{t: t, cmd: exec.Command(args[0], args[1:]...)}
	output, pipe, err := os.Pipe()
	must(t, err)
	p.cmd.Env, p.cmd.Stdout, p.cmd.Stderr = env, pipe, pipe
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	p.input, err = p.cmd.StdinPipe()
	must(t, err)
	must(t, p.cmd.Start())
	var running sync.WaitGroup
	running.Go(func() {
		for lines := bufio.NewScanner(output); lines.Scan(); {
			p.record(lines.Text())
		}
	})
	running.Go(func() {
		defer pipe.Close()
		_ = p.cmd.Wait() // The exit code goes into the output, behind all that the program has printed.
		if isCommand {
			outcome, isKnown := outcomeOfExitCode[p.cmd.ProcessState.ExitCode()]
			if !isKnown {
				outcome = "error"
			}
			fmt.Fprintln(pipe, "ended", outcome)
		}
		fmt.Fprintln(pipe, "exited with", p.cmd.ProcessState)
	})
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("%q printed:\n%s", args[max(0, len(args)-4):], p.transcript())
		}
		_ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL)
		_ = output.Close()
		running.Wait()
	})
	return p
}

func (p *process) record(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lines = append(p.lines, line{time.Now(), text})
}

// transcript returns the output without repeated lines.
func (p *process) transcript() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var text strings.Builder
	for i, l := range p.lines {
		if i == 0 || l.text != p.lines[i-1].text {
			fmt.Fprintln(&text, l.at.Format("15:04:05.0"), l.text)
		}
	}
	return text.String()
}

// find returns the first line after a time that matches a pattern.
func (p *process) find(pattern string, after time.Time) (line, bool) {
	wanted := regexp.MustCompile(pattern)
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.lines {
		if l.at.After(after) && wanted.MatchString(l.text) {
			return l, true
		}
	}
	return line{}, false
}

// expect waits for a matching line, which must come after a time and within a limit.
func (p *process) expect(pattern string, after time.Time, limit time.Duration) line {
	p.t.Helper()
	for ; ; time.Sleep(pollInterval) {
		isLate := time.Since(after) > limit
		if l, ok := p.find(pattern, after); ok && l.at.Sub(after) <= limit {
			return l
		}
		if isLate {
			p.t.Fatalf("no line matches %q within %v after %s", pattern, limit, after.Format("15:04:05.0"))
		}
	}
}

// expectEver waits for a matching line that needs no deadline.
func (p *process) expectEver(pattern string) line {
	p.t.Helper()
	var found line
	await(p.t, "a line that matches "+pattern, func() (ok bool) {
		found, ok = p.find(pattern, time.Time{})
		return ok
	})
	return found
}

// expectOutcome waits until the call has ended, and checks how.
func (p *process) expectOutcome(outcome string, after time.Time, limit time.Duration) line {
	p.t.Helper()
	l := p.expect(ended, after, limit)
	if !regexp.MustCompile(ended + "(" + outcome + ")").MatchString(l.text) {
		p.t.Fatalf("the call has %s, want the outcome %s", l.text, outcome)
	}
	return l
}

// forbid fails if a matching line has come after a time.
func (p *process) forbid(pattern string, after time.Time, why string) {
	p.t.Helper()
	if l, ok := p.find(pattern, after); ok {
		p.t.Fatalf("the line %q came at %s, but %s", l.text, l.at.Format("15:04:05.0"), why)
	}
}

// signal sends a signal, and returns the time before that.
func (p *process) signal(signal syscall.Signal) time.Time {
	now := time.Now()
	must(p.t, p.cmd.Process.Signal(signal))
	return now
}

// tell sends a line of input, and returns the time before that.
func (p *process) tell(text string) time.Time {
	now := time.Now()
	_, err := fmt.Fprintln(p.input, text)
	must(p.t, err)
	return now
}

// Package callers runs lock requests and watches in a process of each client library, with TLS and otherwise default settings.
//
// A program reads lines "ID CLIENT OPERATION NAME", and starts a call for each. Calls with the same CLIENT share one client, which the
// CONCH_ variables configure. The program prints "ID ready" when the call has its lock or has seen a value, and "ID ended REASON" when
// the call fails or loses its lock. A call never releases its lock.
package callers

import (
	"bufio"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/conch-lock/conch/testkit/javaclient"
	"github.com/conch-lock/conch/testkit/testcache"
)

// Languages lists the client libraries.
var Languages = []string{"go", "python", "node", "java"}

// Operation is the kind of a call.
type Operation string

// The operations.
const (
	Lock   Operation = "lock"
	Permit Operation = "permit" // one permit of a semaphore with Capacity permits
	Watch  Operation = "watch"  // of a key
)

// Capacity is the number of permits of a semaphore.
const Capacity = 10

var (
	//go:embed programs/callers.py
	pythonProgram string
	//go:embed programs/callers.mjs
	nodeProgram string
	//go:embed programs/Callers.java
	javaProgram []byte
)

// Command builds the program of a language in dir, and returns its command line. source is the absolute root of the repository whose
// client is used. The Go client always comes from this module's source.
func Command(ctx context.Context, language, source, dir string) ([]string, error) {
	testcache.Disable()
	clients := filepath.Join(source, "clients")
	switch language {
	case "python":
		return []string{"python3", "-B", "-c", pythonProgram, filepath.Join(clients, "python")}, nil
	case "node":
		return []string{"node", "--input-type=module", "-e", nodeProgram, filepath.Join(clients, "node", "conch.mjs")}, nil
	case "java":
		if err := javaclient.Check(clients); err != nil {
			return nil, err
		}
		file, jar := filepath.Join(dir, "Callers.java"), filepath.Join(clients, "java", "client", "target", "conch-client.jar")
		if err := os.WriteFile(file, javaProgram, 0o644); err != nil {
			return nil, err
		}
		return []string{"java", "-cp", jar + string(os.PathListSeparator) + dir, "Callers"}, build(ctx, "javac", "-cp", jar, file)
	default:
		binary := filepath.Join(dir, "goclient")
		return []string{binary}, build(ctx, "go", "build", "-o", binary, "github.com/conch-lock/conch/bench/callers/goclient")
	}
}

func build(ctx context.Context, program string, args ...string) error {
	if out, err := exec.CommandContext(ctx, program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %v: %w: %s", program, args, err, out)
	}
	return nil
}

// Program is a running program. It is safe for concurrent use.
type Program struct {
	cmd     *exec.Cmd
	input   io.Writer
	reading sync.WaitGroup

	mu        sync.Mutex
	calls     []*Call // by ID
	hasExited bool
}

// Call is a lock request or a watch.
type Call struct {
	ready   chan struct{}
	context context.Context
	end     context.CancelCauseFunc
}

// Wait waits until the call has its lock or has seen a value, and returns an error if the call ends first.
func (c *Call) Wait(ctx context.Context) error {
	select {
	case <-c.ready:
		return nil
	case <-c.Done():
		return c.Err()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Done returns a channel that is closed when the call has ended.
func (c *Call) Done() <-chan struct{} { return c.context.Done() }

// Err returns why the call has ended, or nil.
func (c *Call) Err() error { return context.Cause(c.context) }

var errExited = errors.New("the client's process has exited")

// Start starts a command from [Command]. env replaces the CONCH_ variables of this process, and stderr gets the client's warnings.
func Start(command, env []string, stderr io.Writer) (p *Program, err error) {
	p = &Program{cmd: exec.Command(command[0], command[1:]...)}
	inherited := slices.DeleteFunc(os.Environ(), func(variable string) bool { return strings.HasPrefix(variable, "CONCH_") })
	p.cmd.Env, p.cmd.Stderr = append(inherited, env...), stderr
	p.input, err = p.cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	p.reading.Go(func() { p.readReports(output) })
	return p, nil
}

// PID returns the process ID.
func (p *Program) PID() int { return p.cmd.Process.Pid }

// Call starts a call on the client with the given number.
func (p *Program) Call(client int, operation Operation, name string) *Call {
	c := &Call{ready: make(chan struct{}, 1)}
	c.context, c.end = context.WithCancelCause(context.Background())
	p.mu.Lock()
	id, hasExited := len(p.calls), p.hasExited
	p.calls = append(p.calls, c)
	p.mu.Unlock()
	if _, err := fmt.Fprintln(p.input, id, client, operation, name); err != nil || hasExited {
		c.end(errExited)
	}
	return c
}

func (p *Program) readReports(output io.Reader) {
	for lines := bufio.NewScanner(output); lines.Scan(); {
		number, report, _ := strings.Cut(lines.Text(), " ")
		id, err := strconv.Atoi(number)
		if err != nil {
			continue // A reason may have several lines.
		}
		p.mu.Lock()
		c := p.calls[id]
		p.mu.Unlock()
		if report != "ready" {
			c.end(errors.New(strings.TrimPrefix(report, "ended ")))
		} else if len(c.ready) == 0 { // A watch reports each value.
			c.ready <- struct{}{}
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hasExited = true
	for _, c := range p.calls {
		c.end(errExited)
	}
}

// Stop kills the program.
func (p *Program) Stop() {
	_ = p.cmd.Process.Kill() // It may have failed already.
	p.reading.Wait()
	_ = p.cmd.Wait() // It reports the signal.
}

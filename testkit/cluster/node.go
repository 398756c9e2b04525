package cluster

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
)

// Node is a member of a cluster. A node has one process while it is running.
type Node struct {
	Name     string
	Endpoint string   // the client address, as host:port
	Peer     string   // the peer address, as host:port
	Binary   string   // the path of the conch binary; may be changed before Start
	Data     string   // the data directory; may be changed before Start
	LogFile  string   // the file that collects the standard error of all the node's processes
	Env      []string // additional environment variables, as NAME=VALUE; may be changed before Start
	Members  string   // the value of --initial-cluster, or empty to omit the flag; may be changed before Start
	// WaitsAfterRestore keeps the wait of a restored or recovered cell for old lock holders. Otherwise Start removes it to save time.
	WaitsAfterRestore bool

	extraArgs   []string      // additional arguments of conch serve
	hostCommand []string      // the command prefix that runs a program on the node's host
	stderr      *stderrReader // nil if the process writes directly to the log file

	mu              sync.Mutex
	process         *nodeProcess // the latest process; nil before the first Start
	checkedLogBytes int64        // the number of log bytes that Crashes has read
}

// nodeProcess is one process of a node, from start to exit.
type nodeProcess struct {
	cmd   *exec.Cmd
	ready chan struct{} // closed when the process reports that it is ready
	done  chan struct{} // closed when the process has exited and was reaped
	err   error         // the result of Wait; valid once done is closed
}

// Start starts the node's process, and does not wait until the node is ready.
func (n *Node) Start() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.process != nil && !isClosed(n.process.done) {
		return fmt.Errorf("node %s runs already", n.Name)
	}
	if err := n.skipRestoreWait(); err != nil {
		return fmt.Errorf("node %s: %w", n.Name, err)
	}
	log, err := os.OpenFile(n.LogFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return fmt.Errorf("node %s: %w", n.Name, err)
	}
	stderr, ended := log, make(chan struct{})
	read := make(<-chan struct{})
	if n.stderr != nil {
		stderr, read, err = n.stderr.openPipe(log, ended)
		if err != nil {
			log.Close()
			return fmt.Errorf("node %s: %w", n.Name, err)
		}
	}
	closeLog := func() {
		close(ended)
		if n.stderr != nil {
			_ = stderr.Close()
			<-read
		}
		_ = log.Close()
	}
	args := slices.Concat(n.hostCommand, []string{
		n.Binary, "serve", "--name", n.Name, "--data-dir", n.Data,
		"--listen-client", n.Endpoint, "--listen-peer", n.Peer,
	}, n.extraArgs)
	if n.Members != "" {
		args = append(args, "--initial-cluster", n.Members)
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stderr = stderr
	env := []string{raceOptions(os.Getenv("GORACE"))}
	if !strings.HasPrefix(n.Endpoint, "127.") || !strings.HasPrefix(n.Peer, "127.") {
		env = append(env, "CONCH_INSECURE=true") // the node listens in a private network of the test
	}
	cmd.Env = slices.Concat(os.Environ(), env, n.Env)
	cmd.SysProcAttr = ProcessAttributes()
	out, err := cmd.StdoutPipe()
	if err != nil {
		closeLog()
		return fmt.Errorf("node %s: %w", n.Name, err)
	}
	if err := cmd.Start(); err != nil {
		closeLog()
		return fmt.Errorf("node %s: start %s: %w", n.Name, n.Binary, err)
	}
	r := &nodeProcess{cmd: cmd, ready: make(chan struct{}), done: make(chan struct{})}
	n.process = r
	go func() { // The goroutine ends when the process exits.
		lines := bufio.NewScanner(out)
		for said := false; lines.Scan(); {
			if !said && strings.HasPrefix(lines.Text(), "ready ") {
				said = true
				close(r.ready)
			}
		}
		_, _ = io.Copy(io.Discard, out)
		r.err = cmd.Wait()
		closeLog()
		close(r.done)
	}()
	return nil
}

// skipRestoreWait removes the marks of restored cells from the data directory, unless WaitsAfterRestore is set.
func (n *Node) skipRestoreWait() error {
	if n.WaitsAfterRestore {
		return nil
	}
	marks, err := fs.Glob(os.DirFS(n.Data), "cells/*/restored")
	for _, mark := range marks {
		err = errors.Join(err, os.Remove(filepath.Join(n.Data, mark)))
	}
	return err
}

// Ready waits until the process has reported that it serves requests.
func (n *Node) Ready(ctx context.Context) error {
	r := n.currentProcess()
	if r == nil {
		return fmt.Errorf("node %s was never started", n.Name)
	}
	select {
	case <-r.ready:
		return nil
	case <-r.done:
		return fmt.Errorf("node %s ended before it was ready: %v; it said:\n%s", n.Name, r.err, n.logTail())
	case <-ctx.Done():
		return fmt.Errorf("node %s is not ready: %w; it said:\n%s", n.Name, ctx.Err(), n.logTail())
	}
}

// Running reports whether the node has a running process.
func (n *Node) Running() bool {
	r := n.currentProcess()
	return r != nil && !isClosed(r.done)
}

// Pid returns the ID of the latest process, or 0 if the node was never started.
func (n *Node) Pid() int {
	r := n.currentProcess()
	if r == nil {
		return 0
	}
	return r.cmd.Process.Pid
}

// Signal sends a signal to the process.
func (n *Node) Signal(sig os.Signal) error {
	r := n.currentProcess()
	if r == nil {
		return fmt.Errorf("node %s was never started", n.Name)
	}
	if err := r.cmd.Process.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("node %s: send %v: %w", n.Name, sig, err)
	}
	return nil
}

// Kill sends SIGKILL, and waits until the process has exited.
func (n *Node) Kill() error {
	err := n.Signal(os.Kill)
	n.waitForExit()
	return err
}

// Ended waits until the process has exited, and returns the exit code. The code is 128+n if signal n ended the process.
func (n *Node) Ended(ctx context.Context) (code int, err error) {
	r := n.currentProcess()
	if r == nil {
		return 0, fmt.Errorf("node %s was never started", n.Name)
	}
	select {
	case <-r.done:
		if s, ok := r.cmd.ProcessState.Sys().(syscall.WaitStatus); ok && s.Signaled() {
			return 128 + int(s.Signal()), nil
		}
		return r.cmd.ProcessState.ExitCode(), nil
	case <-ctx.Done():
		return 0, fmt.Errorf("node %s has not ended: %w", n.Name, ctx.Err())
	}
}

func (n *Node) waitForExit() {
	if r := n.currentProcess(); r != nil {
		<-r.done
	}
}

func (n *Node) currentProcess() *nodeProcess {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.process
}

// logTail returns the end of the node's log.
func (n *Node) logTail() string {
	const most = 4 << 10
	b, err := os.ReadFile(n.LogFile)
	if err != nil {
		return err.Error()
	}
	if len(b) > most {
		b = b[len(b)-most:]
	}
	return string(b)
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

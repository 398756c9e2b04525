package process

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
)

// Spec describes a process to start.
type Spec struct {
	Name string   // the name in error messages
	Path string   // the path of the executable
	Args []string // the arguments, without the program's name
	Env  []string // variables that are added to this process's environment
	Dir  string   // the working directory; empty means this process's directory
	Log  string   // the file to which stdout and stderr are appended
	// Enter is a command prefix that replaces itself with the program, such as nsenter with its flags. It may be empty.
	Enter []string
}

// Process is a started program.
type Process struct {
	spec Spec
	cmd  *exec.Cmd
	done chan struct{} // closed when the process has exited and was reaped
	err  error         // the result of Wait; valid once done is closed
}

// Start starts a process, and does not wait until the process is ready.
func Start(s Spec) (*Process, error) {
	log, err := os.OpenFile(s.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", s.Name, err)
	}
	defer log.Close()
	line := slices.Concat(s.Enter, []string{s.Path}, s.Args)
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Stdout, cmd.Stderr, cmd.Dir = log, log, s.Dir
	cmd.Env = append(os.Environ(), s.Env...)
	// A separate process group shields the process from Ctrl-C, so that the parent does the cleanup.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", s.Name, err)
	}
	p := &Process{spec: s, cmd: cmd, done: make(chan struct{})}
	go func() { // The goroutine ends when the process exits.
		p.err = cmd.Wait()
		close(p.done)
	}()
	return p, nil
}

// Again starts a new process with the same [Spec].
func (p *Process) Again() (*Process, error) { return Start(p.spec) }

// Name returns the name from the process's [Spec].
func (p *Process) Name() string { return p.spec.Name }

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Done returns a channel that is closed when the process has exited.
func (p *Process) Done() <-chan struct{} { return p.done }

// Running reports whether the process has not exited yet.
func (p *Process) Running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Precede gives the process group that pid leads a higher CPU priority than this process, as if the group had its own
// machine. Precede needs root privileges.
func Precede(pid int) error { return syscall.Setpriority(syscall.PRIO_PGRP, pid, -10) }

// Kill sends SIGKILL, and waits until the process has exited.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill() // Kill fails only if the process has already exited.
	<-p.done
}

// Signal sends a signal to the process.
func (p *Process) Signal(sig os.Signal) error {
	if err := p.cmd.Process.Signal(sig); err != nil {
		return fmt.Errorf("%s: send %v: %w", p.spec.Name, sig, err)
	}
	return nil
}

// KillAll kills the processes together, and waits until all have exited.
func KillAll(all []*Process) {
	for _, p := range all { // All signals are sent before the first wait.
		_ = p.cmd.Process.Kill()
	}
	for _, p := range all {
		<-p.done
	}
}

// Complaint returns an error with the given text, the exit status if the process has exited, and the end of the process's
// log.
func (p *Process) Complaint(what string) error {
	const most = 2 << 10
	said, err := os.ReadFile(p.spec.Log)
	if err != nil {
		said = []byte(err.Error())
	}
	if len(said) > most {
		said = said[len(said)-most:]
	}
	state := "it runs"
	if !p.Running() {
		state = fmt.Sprintf("it ended: %v", p.err)
	}
	return fmt.Errorf("%s: %s; %s; the end of %s:\n%s", p.spec.Name, what, state, filepath.Base(p.spec.Log), said)
}

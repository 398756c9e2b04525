//go:build unix

package child

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// stopPipeFD is the descriptor under which a process of a Pool inherits the pipe that asks it to stop.
const stopPipeFD = 3

// Pool starts processes of the conch binary. It reaps all children of this process, because the first process of a container also
// inherits the orphans of others. So a process that uses a Pool must not wait for children in any other way.
type Pool struct {
	devNull                *os.File
	stopReader, stopWriter *os.File
	changed                chan os.Signal
}

// NewPool returns a Pool without processes. It lasts until this process exits.
func NewPool() (*Pool, error) {
	devNull, err := os.Open(os.DevNull)
	if err != nil {
		return nil, err
	}
	p := &Pool{devNull: devNull, changed: make(chan os.Signal, 1)}
	p.stopReader, p.stopWriter, err = os.Pipe()
	if err != nil {
		devNull.Close()
		return nil, err
	}
	signal.Notify(p.changed, unix.SIGCHLD)
	return p, nil
}

// Start starts conch with the given arguments and environment. The process has no standard input, and has its own session, so that
// Ctrl-C does not reach it.
func (p *Pool) Start(args, env []string) (pid int, err error) {
	path, err := guardExecutable()
	if err != nil {
		return 0, err
	}
	pid, err = syscall.ForkExec(path, append([]string{"conch"}, args...), &syscall.ProcAttr{
		Env:   env,
		Files: []uintptr{p.devNull.Fd(), uintptr(unix.Stdout), uintptr(unix.Stderr), stopPipeFD: p.stopReader.Fd()},
		Sys:   &syscall.SysProcAttr{Setsid: true},
	})
	if errors.Is(err, syscall.EAGAIN) {
		err = errors.New(processLimitMessage)
	}
	if err != nil {
		return 0, fmt.Errorf("cannot start conch: %w", err)
	}
	return pid, nil
}

// Changed returns a channel that receives a value when Reap may have something to return.
func (p *Pool) Changed() <-chan os.Signal { return p.changed }

// Reap returns the children that have exited since the last call. It does not block.
func (p *Pool) Reap() (exits []Exit) {
	for {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, unix.WNOHANG, nil)
		switch {
		case err == unix.EINTR:
		case pid <= 0:
			return exits
		case status.Signaled():
			exits = append(exits, Exit{PID: pid, Signal: status.Signal()})
		default:
			exits = append(exits, Exit{PID: pid})
		}
	}
}

// RequestStop closes the channel of [ListenForStop] in all processes. The death of this process has the same effect.
func (p *Pool) RequestStop() { p.stopWriter.Close() }

// Signal sends a signal to a process that Reap has not returned yet.
func (p *Pool) Signal(pid int, sig syscall.Signal) { _ = unix.Kill(pid, sig) }

// ListenForStop returns a channel that is closed when the Pool that started this process asks it to stop. It must be called before
// this process starts another.
func ListenForStop() (<-chan struct{}, error) {
	var info unix.Stat_t
	if err := unix.Fstat(stopPipeFD, &info); err != nil || info.Mode&unix.S_IFMT != unix.S_IFIFO {
		return nil, errors.New("this process was not started by conch cron")
	}
	unix.CloseOnExec(stopPipeFD)
	stop := make(chan struct{})
	go func() { // This goroutine ends with the pipe or the process.
		defer close(stop)
		_, _ = io.Copy(io.Discard, os.NewFile(stopPipeFD, "stop"))
	}()
	return stop, nil
}

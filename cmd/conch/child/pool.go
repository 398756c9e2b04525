//go:build unix

package child

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// linkFD is the descriptor under which a process of a Pool inherits its end of the link.
const linkFD = 3

// Pool starts processes of the conch binary. It reaps all children of this process, because the first process of a container also
// inherits the orphans of others. So a process that uses a Pool must not wait for children in any other way.
type Pool struct {
	devNull *os.File
	changed chan os.Signal
}

// NewPool returns a Pool without processes. It lasts until this process exits.
func NewPool() (*Pool, error) {
	devNull, err := os.Open(os.DevNull)
	if err != nil {
		return nil, err
	}
	p := &Pool{devNull: devNull, changed: make(chan os.Signal, 1)}
	signal.Notify(p.changed, unix.SIGCHLD)
	return p, nil
}

// Start starts conch with the given arguments and environment. The process has no standard input, and has its own session, so that
// Ctrl-C does not reach it. The caller must close the link.
func (p *Pool) Start(args, env []string) (pid int, link *Link, err error) {
	path, err := guardExecutable()
	if err != nil {
		return 0, nil, err
	}
	link, theirs, err := newLink()
	if err != nil {
		return 0, nil, fmt.Errorf("cannot start conch: %w", err)
	}
	defer unix.Close(theirs)
	pid, err = syscall.ForkExec(path, append([]string{"conch"}, args...), &syscall.ProcAttr{
		Env:   env,
		Files: []uintptr{p.devNull.Fd(), uintptr(unix.Stdout), uintptr(unix.Stderr), linkFD: uintptr(theirs)},
		Sys:   &syscall.SysProcAttr{Setsid: true},
	})
	if errors.Is(err, syscall.EAGAIN) {
		err = errors.New(processLimitMessage)
	}
	if err != nil {
		link.Close()
		return 0, nil, fmt.Errorf("cannot start conch: %w", err)
	}
	return pid, link, nil
}

// newLink returns a Link, and the descriptor of its other end.
func newLink() (link *Link, theirs int, err error) {
	syscall.ForkLock.RLock() // Not every system has SOCK_CLOEXEC.
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err == nil {
		unix.CloseOnExec(fds[0])
		unix.CloseOnExec(fds[1])
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return nil, 0, err
	}
	ours := os.NewFile(uintptr(fds[0]), "link")
	defer ours.Close()
	conn, err := net.FileConn(ours)
	if err != nil {
		unix.Close(fds[1])
		return nil, 0, err
	}
	return &Link{conn.(*net.UnixConn)}, fds[1], nil
}

// Exec replaces this process by conch with the given arguments and environment. Like a process of a Pool, it has no standard input.
// Exec returns only if it fails.
func Exec(args, env []string) error {
	path, err := guardExecutable()
	if err != nil {
		return err
	}
	devNull, err := os.Open(os.DevNull)
	if err != nil {
		return err
	}
	defer devNull.Close()
	if err := unix.Dup2(int(devNull.Fd()), unix.Stdin); err != nil {
		return err
	}
	return fmt.Errorf("cannot start conch: %w", syscall.Exec(path, append([]string{"conch"}, args...), env))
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

// Signal sends a signal to a process that Reap has not returned yet.
func (p *Pool) Signal(pid int, sig syscall.Signal) { _ = unix.Kill(pid, sig) }

// OpenPoolLink returns the link to the Pool that started this process. It must be called before this process starts another.
func OpenPoolLink() (*PoolLink, error) {
	var info unix.Stat_t
	err := unix.Fstat(linkFD, &info)
	if err != nil || info.Mode&unix.S_IFMT != unix.S_IFSOCK {
		return nil, errors.New("this process was not started by conch cron")
	}
	unix.CloseOnExec(linkFD)
	stop, file := make(chan struct{}), os.NewFile(linkFD, "link")
	go func() { // This goroutine ends with the link or the process.
		defer close(stop)
		_, _ = io.Copy(io.Discard, file)
	}()
	end := func() { _ = unix.Shutdown(linkFD, unix.SHUT_WR) } // The Pool's process may have died.
	return &PoolLink{Stop: stop, reports: file, end: end}, nil
}

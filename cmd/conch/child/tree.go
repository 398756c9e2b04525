//go:build linux && !portable_supervisor

package child

import (
	"context"
	"net"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// PeerOf returns the process that has opened a connection. ok is false unless that process belongs to the command. It then belongs to
// the command for as long as it lives, and so do its children, because the guard adopts all orphans.
func (t Tree) PeerOf(c *net.UnixConn) (peer Peer, ok bool) {
	raw, err := c.SyscallConn()
	if err != nil {
		return Peer{}, false
	}
	var credentials *unix.Ucred
	_ = raw.Control(func(fd uintptr) { credentials, _ = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	if credentials == nil {
		return Peer{}, false
	}
	if fd, err := unix.PidfdOpen(int(credentials.Pid), 0); err == nil {
		_ = unix.SetNonblock(fd, true) // After a failure, AwaitExit fails.
		peer.pidfd = os.NewFile(uintptr(fd), "pidfd")
	}
	for p, exists := readProc(int(credentials.Pid)); exists; p, exists = readProc(p.parent) {
		if p.parent == t.guardPID {
			return peer, true
		}
	}
	peer.Close()
	return Peer{}, false
}

// ReapOrphans reaps the orphans that the first process of a container inherits from outside its command, as from kubectl exec. It
// returns when ctx is done.
func ReapOrphans(ctx context.Context) {
	exited := make(chan os.Signal, 1)
	signal.Notify(exited, unix.SIGCHLD)
	defer signal.Stop(exited)
	for {
		select {
		case <-exited:
		case <-ctx.Done():
			return
		}
		for _, pid := range withoutRunningGuards(readChildren(os.Getpid())) {
			_, _ = unix.Wait4(pid, nil, unix.WNOHANG, nil) // The process may still run.
		}
	}
}

// Peer is a process of a command.
type Peer struct {
	pidfd *os.File // nil if the kernel is too old for pidfd, or a sandbox forbids it
}

// AwaitExit waits until all threads of the process have exited. It returns false if ctx is done first, or if the system cannot tell.
// The state in /proc is no proof, because it says "zombie" as soon as the main thread has exited.
func (p Peer) AwaitExit(ctx context.Context) bool {
	raw, err := p.pidfd.SyscallConn()
	if err != nil {
		return false
	}
	defer context.AfterFunc(ctx, p.Close)()
	return nil == raw.Read(func(fd uintptr) bool {
		for {
			polled := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
			if _, err := unix.Poll(polled, 0); err != unix.EINTR {
				return polled[0].Revents&unix.POLLIN != 0
			}
		}
	})
}

// Close releases the reference to the process.
func (p Peer) Close() { p.pidfd.Close() }

// Orphans reports whether a process of the command has outlived its parent and is still there, and whether it or one of its descendants
// is the client of a daemon. If the system cannot tell, an orphan is assumed to exist.
func (t Tree) Orphans() (exist, haveDaemonClient bool) {
	guard := strconv.Itoa(t.guardPID)
	children, err := readProcFile("/proc/"+guard+"/task/"+guard+"/children", nil) // The signal probe belongs to another thread.
	if err != nil {
		return true, false
	}
	for field := range strings.FieldsSeq(string(children)) {
		if pid, _ := strconv.Atoi(field); pid != t.cmdPID {
			orphan, _ := readProc(pid)
			exist = true
			haveDaemonClient = haveDaemonClient || slices.ContainsFunc(append(descendantsOf(pid), orphan), proc.isDaemonClient)
		}
	}
	return exist, haveDaemonClient
}

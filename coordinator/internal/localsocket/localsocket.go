// Package localsocket implements the Unix socket in a node's data directory. A client that can connect to the socket has proved
// that it can read the directory, and is therefore an administrator.
package localsocket

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"

	"github.com/conch-lock/conch/raftnode/disk"
)

const (
	// DirName is the subdirectory of the data directory that holds the socket. Only its owner and root can enter it.
	DirName    = "local"
	socketName = "socket"
	// maxSocketPath is the longest socket path that all systems support.
	maxSocketPath = 100
)

// Dial connects to the node on this machine that uses the data directory dir.
func Dial(ctx context.Context, dir string) (c net.Conn, err error) {
	err = withShortPath(dir, func(path string) (err error) {
		c, err = new(net.Dialer).DialContext(ctx, "unix", path)
		return err
	})
	switch {
	case err == nil:
		return c, nil
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("only root and the owner can access data directory %s (use sudo): %w", dir, stripOpError(err))
	}
	return nil, fmt.Errorf("no node on this machine is running with data directory %s: %w", dir, stripOpError(err))
}

// stripOpError removes the operation and the address from an error of package net, because the caller describes them better.
func stripOpError(err error) error {
	if op := (*net.OpError)(nil); errors.As(err, &op) {
		return op.Err
	}
	return err
}

// withShortPath calls f with a path to the socket that is short enough for the system. The path is valid until f returns.
func withShortPath(dir string, f func(path string) error) error {
	dir = filepath.Join(dir, DirName)
	if path := filepath.Join(dir, socketName); len(path) <= maxSocketPath {
		return f(path)
	}
	// On Linux, an open directory has a short path. Other systems need a symlink in the temporary directory.
	opened, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer opened.Close()
	alias := fmt.Sprint("/proc/self/fd/", opened.Fd())
	if _, err := os.Stat(alias); err == nil {
		return f(filepath.Join(alias, socketName))
	}
	dir, err = filepath.Abs(dir)
	if err != nil {
		return err
	}
	short, err := os.MkdirTemp("", "conch-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(short)
	link := filepath.Join(short, "d")
	if err := os.Symlink(dir, link); err != nil {
		return err
	}
	return f(filepath.Join(link, socketName))
}

// Listener accepts connections on the socket in a data directory.
type Listener struct {
	*net.UnixListener
	path   string
	remove sync.Once // a second removal could hit the socket of the next process
}

// Listen creates the socket in dir. The caller must hold the lock on that data directory.
func Listen(dir string) (*Listener, error) {
	l := &Listener{path: filepath.Join(dir, DirName, socketName)}
	if err := (disk.OS{}).MkdirAll(filepath.Dir(l.path)); err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(dir) // so that a symlink from the directory's owner cannot redirect root
	if err != nil {
		return nil, err
	}
	err = root.Chmod(DirName, 0o700)
	if err := errors.Join(err, root.Close()); err != nil {
		return nil, err
	}
	if err := os.Remove(l.path); err != nil && !errors.Is(err, os.ErrNotExist) { // a killed process leaves its socket behind
		return nil, err
	}
	err = withShortPath(dir, func(path string) (err error) {
		l.UnixListener, err = net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
		return err
	})
	if err != nil {
		return nil, stripOpError(err)
	}
	l.SetUnlinkOnClose(false) // the bound path may have been a temporary one
	return l, nil
}

// Accept implements [net.Listener].
func (l *Listener) Accept() (net.Conn, error) {
	c, err := l.UnixListener.Accept()
	if err != nil {
		return nil, err
	}
	return conn{c}, nil
}

// Close implements [net.Listener].
func (l *Listener) Close() error {
	l.remove.Do(func() { _ = os.Remove(l.path) })
	return l.UnixListener.Close()
}

type conn struct{ net.Conn }

func (conn) RemoteAddr() net.Addr { return clientAddr{} }

// clientAddr is the remote address of every client of the socket.
type clientAddr struct{}

func (clientAddr) Network() string { return "unix" }
func (clientAddr) String() string  { return "the socket in the data directory" }

// IsClient reports whether an address is the remote address of a connection that a [Listener] has accepted.
func IsClient(a net.Addr) bool {
	_, ok := a.(clientAddr)
	return ok
}

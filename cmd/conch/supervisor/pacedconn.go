//go:build linux && !portable_supervisor

package supervisor

import (
	"context"
	"errors"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// readInterval is the least time between two reads of a connection. The socket of a busy library fills up in about twice that time.
const readInterval = 10 * time.Millisecond

// pacedConn reads the lines of a busy library in batches. Such a library writes for each lock, and would be slowed if each write woke the
// supervisor. So the runtime's poller knows the socket only while the library is idle.
type pacedConn struct {
	running  context.Context // the reads are not paced once it is done
	file     *os.File
	wasEmpty bool // the last read has emptied the socket
}

// newPacedConn takes over the socket of c, and closes c.
func newPacedConn(running context.Context, c *net.UnixConn) (*pacedConn, error) {
	defer c.Close()
	raw, err := c.SyscallConn()
	if err != nil {
		return nil, err
	}
	fd := -1
	_ = raw.Control(func(original uintptr) { fd, err = unix.FcntlInt(original, unix.F_DUPFD_CLOEXEC, 0) }) // c is open.
	if err != nil {
		return nil, err
	}
	_ = unix.SetNonblock(fd, false) // NewFile gives only a nonblocking descriptor to the poller.
	file := os.NewFile(uintptr(fd), "library")
	_ = unix.SetNonblock(fd, true) // The descriptor is valid.
	return &pacedConn{running: running, file: file}, nil
}

// Read implements io.Reader.
func (c *pacedConn) Read(buffer []byte) (n int, err error) {
	defer func() { c.wasEmpty = n < len(buffer) }()
	if c.wasEmpty {
		sleep(c.running, readInterval)
	}
	n, err = c.file.Read(buffer)
	if !errors.Is(err, unix.EAGAIN) {
		return n, err
	}
	polled, err := net.FileConn(c.file)
	if err != nil {
		return 0, err
	}
	defer polled.Close()
	return polled.Read(buffer)
}

// closeRead makes Read return io.EOF after what was written before. It is safe for concurrent use.
func (c *pacedConn) closeRead() {
	if raw, err := c.file.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.Shutdown(int(fd), unix.SHUT_RD) }) // The connection may have ended.
	}
}

func (c *pacedConn) close() { c.file.Close() }

//go:build unix

package wire

import "syscall"

// canWriteDirectly reports whether this system supports non-blocking writes to a socket.
const canWriteDirectly = true

// tryWrite writes as much as the kernel accepts without blocking.
func (w *Sender) tryWrite(p []byte) (n int, err error) {
	failed := w.raw.Control(func(fd uintptr) { n, err = syscall.Write(int(fd), p) })
	n = max(n, 0)
	w.countBytes(n)
	if failed != nil {
		return n, failed
	}
	if err == syscall.EAGAIN || err == syscall.EINTR {
		err = nil
	}
	return n, err
}

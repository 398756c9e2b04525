//go:build unix && !linux

package clientport

import "golang.org/x/sys/unix"

// socketClosed reports whether the peer has closed a socket. Unread data hides the close.
func socketClosed(fd int) bool {
	n, _, err := unix.Recvfrom(fd, make([]byte, 1), unix.MSG_PEEK) // Go's sockets do not block
	return (n == 0 && err == nil) || err == unix.ECONNRESET
}

package transport

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// notSentLowBytes limits the unsent data in the kernel's socket buffer. Further data waits in the send queue, where a heartbeat
// can overtake it.
const notSentLowBytes = 256 << 10

// configureSocket sets the TCP options that determine how soon a dead peer is detected.
func configureSocket(c net.Conn, silence time.Duration) error {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return nil // a test's pipe
	}
	if err := tcp.SetNoDelay(true); err != nil {
		return err
	}
	if err := tcp.SetKeepAliveConfig(keepAliveConfig(silence)); err != nil {
		return err
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = raw.Control(func(fd uintptr) {
		failed = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(silence.Milliseconds()))
		if failed != nil {
			return
		}
		failed = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, notSentLowBytes)
	})
	if err != nil {
		return err
	}
	return failed
}

package clientport

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// EndAfterSilence makes the kernel close the connection if written data stays unacknowledged for d (TCP_USER_TIMEOUT). The
// default takes about 15 minutes, because TCP sends keep-alive probes only while no data is in flight.
func (c *Conn) EndAfterSilence(d time.Duration) error {
	return c.setTCPOption(unix.TCP_USER_TIMEOUT, int(d.Milliseconds()))
}

// maxUnsentBytes is what a link of 10 Mbit/s carries in a tenth of a second.
const maxUnsentBytes = 128 << 10

// LimitUnsent makes writes block while the kernel has maxUnsentBytes that it has not sent yet (TCP_NOTSENT_LOWAT). Further responses then
// wait in the stream's queue, where an acknowledgement can overtake them.
func (c *Conn) LimitUnsent() error { return c.setTCPOption(unix.TCP_NOTSENT_LOWAT, maxUnsentBytes) }

func (c *Conn) setTCPOption(option, value int) error {
	tcp, ok := c.raw.(*net.TCPConn)
	if !ok {
		return nil // an in-memory pipe in a test
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return err
	}
	var setErr error
	err = raw.Control(func(fd uintptr) {
		setErr = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, option, value)
	})
	if err != nil {
		return err
	}
	return setErr
}

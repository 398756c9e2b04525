package memnet

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// conn is one end of an in-memory connection. Network.mu guards all fields.
type conn struct {
	host          *Host
	local         net.Addr
	peer          *conn
	in            *stream // The incoming direction.
	readDeadline  deadline
	writeDeadline deadline
	closed        bool  // Close was called.
	failed        error // The error that makes the connection unusable, or nil.
}

// newConnPairLocked creates both ends of a connection.
func (n *Network) newConnPairLocked(from *Host, l *listener) (here, there *conn) {
	here = &conn{host: from, local: parseAddr(from.ephemeralAddressLocked())}
	there = &conn{host: l.host, local: l.Addr(), peer: here}
	here.peer = there
	for _, c := range []*conn{here, there} {
		c.in = &stream{to: c, cond: sync.NewCond(&n.mu), retransmitDelay: minRetransmitDelay}
		c.readDeadline.cond, c.writeDeadline.cond = c.in.cond, sync.NewCond(&n.mu)
		n.conns[c] = struct{}{}
	}
	return here, there
}

func (c *conn) hostNetwork() *Network { return c.host.net }

// failLocked makes this end of the connection fail with err. After a reset, data that has arrived can still be read.
func (c *conn) failLocked(err error) {
	if c.failed != nil {
		return
	}
	c.failed = err
	c.in.inTransit = nil
	if err != syscall.ECONNRESET {
		c.in.arrived = nil
	}
	if c.in.timer != nil {
		c.in.timer.Stop()
	}
	c.readDeadline.stopTimer()
	c.writeDeadline.stopTimer()
	delete(c.hostNetwork().conns, c)
	c.in.cond.Broadcast()
	c.writeDeadline.cond.Broadcast()
}

func (c *conn) opError(op string, err error) error {
	if err == io.EOF {
		return err
	}
	if no, ok := err.(syscall.Errno); ok {
		err = os.NewSyscallError(op, no)
	}
	return &net.OpError{Op: op, Net: "tcp", Source: c.local, Addr: c.peer.local, Err: err}
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	n := c.hostNetwork()
	n.mu.Lock()
	defer n.mu.Unlock()
	for {
		switch {
		case c.failed != nil && len(c.in.arrived) == 0:
			return 0, c.opError("read", c.failed)
		case c.readDeadline.expired:
			return 0, c.opError("read", os.ErrDeadlineExceeded)
		case len(p) == 0:
			return 0, nil
		case len(c.in.arrived) > 0:
			most := len(p)
			if n.cfg.ShortReads && n.rng.IntN(8) == 0 {
				most = 1 + n.rng.IntN(most)
			}
			size := copy(p[:most], c.in.arrived)
			c.in.arrived = c.in.arrived[size:]
			if len(c.in.arrived) == 0 {
				c.in.arrived = nil
			}
			c.in.unreported += size
			c.in.updateWindowLocked()
			return size, nil
		case c.in.readErr != nil:
			return 0, c.opError("read", c.in.readErr)
		}
		c.in.cond.Wait()
	}
}

// Write implements net.Conn.
func (c *conn) Write(p []byte) (int, error) {
	n := c.hostNetwork()
	n.mu.Lock()
	defer n.mu.Unlock()
	out := c.peer.in
	done := 0
	for {
		switch {
		case c.failed != nil:
			return done, c.opError("write", c.failed)
		case c.writeDeadline.expired:
			return done, c.opError("write", os.ErrDeadlineExceeded)
		case done == len(p):
			return done, nil
		}
		if room := n.cfg.WindowBytes - out.unread; room > 0 {
			size := min(room, len(p)-done)
			out.unread += size
			out.sendLocked(append([]byte(nil), p[done:done+size]...), nil)
			done += size
			continue
		}
		c.writeDeadline.cond.Wait()
	}
}

// Close implements net.Conn. As in TCP, closing a connection with unread data resets the connection.
func (c *conn) Close() error {
	n := c.hostNetwork()
	n.mu.Lock()
	defer n.mu.Unlock()
	if c.closed {
		return c.opError("close", net.ErrClosed)
	}
	c.closed = true
	if c.failed != nil {
		c.in.arrived = nil
		return nil
	}
	if out := c.peer.in; len(c.in.arrived) > 0 {
		out.resetLocked(syscall.ECONNRESET)
	} else if !out.finished && !out.aborted {
		out.finished = true
		out.sendLocked(nil, io.EOF)
	}
	// From now on, incoming data triggers a reset.
	c.failed = net.ErrClosed
	c.in.arrived = nil
	c.readDeadline.stopTimer()
	c.writeDeadline.stopTimer()
	c.in.cond.Broadcast()
	c.writeDeadline.cond.Broadcast()
	delete(n.conns, c)
	return nil
}

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr { return c.local }

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return c.peer.local }

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t)
	return c.SetWriteDeadline(t)
}

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error { return c.applyDeadline(&c.readDeadline, t) }

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(t time.Time) error { return c.applyDeadline(&c.writeDeadline, t) }

func (c *conn) applyDeadline(d *deadline, t time.Time) error {
	n := c.hostNetwork()
	n.mu.Lock()
	defer n.mu.Unlock()
	if c.closed || c.host.dead {
		return c.opError("set", net.ErrClosed)
	}
	d.setLocked(&n.mu, t)
	return nil
}

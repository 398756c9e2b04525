package memnet

import (
	"net"
	"sync"
	"syscall"
)

// listener is an in-memory net.Listener on a host.
type listener struct {
	host    *Host
	address string

	cond   *sync.Cond // Uses Network.mu.
	queue  []*conn
	closed bool
}

// Listen opens a port of the host. Port 0 selects a new port.
func (h *Host) Listen(address string) (net.Listener, error) {
	n := h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if address == net.JoinHostPort(h.name, "0") {
		address = h.ephemeralAddressLocked()
	}
	if h.dead || n.listeners[address] != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: addr(address), Err: syscall.EADDRINUSE}
	}
	l := &listener{host: h, address: address, cond: sync.NewCond(&n.mu)}
	n.listeners[address] = l
	return l, nil
}

// enqueueLocked queues a connection for Accept.
func (l *listener) enqueueLocked(c *conn) {
	l.queue = append(l.queue, c)
	l.cond.Broadcast()
}

// closeLocked closes the listener and resets its queued connections.
func (l *listener) closeLocked() {
	l.closed = true
	for _, c := range l.queue {
		c.failLocked(net.ErrClosed)
		c.peer.in.resetLocked(syscall.ECONNRESET)
	}
	l.queue = nil
	l.cond.Broadcast()
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	l.host.net.mu.Lock()
	defer l.host.net.mu.Unlock()
	for len(l.queue) == 0 && !l.closed {
		l.cond.Wait()
	}
	if l.closed {
		return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.Addr(), Err: net.ErrClosed}
	}
	c := l.queue[0]
	l.queue = l.queue[1:]
	return c, nil
}

// Close implements net.Listener.
func (l *listener) Close() error {
	n := l.host.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if l.closed {
		return &net.OpError{Op: "close", Net: "tcp", Addr: l.Addr(), Err: net.ErrClosed}
	}
	if n.listeners[l.address] == l {
		delete(n.listeners, l.address)
	}
	l.closeLocked()
	return nil
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return parseAddr(l.address) }

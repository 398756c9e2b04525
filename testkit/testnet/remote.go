package testnet

import (
	"net"
	"sync/atomic"
)

// RemoteListener is a listener whose connections can appear to come from another machine.
type RemoteListener struct {
	net.Listener
	// Remote gives the connections that are accepted from now on a source address from the range for documentation.
	Remote atomic.Bool
}

// Accept implements [net.Listener].
func (l *RemoteListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil && l.Remote.Load() {
		c = remoteConn{c}
	}
	return c, err
}

type remoteConn struct{ net.Conn }

func (remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 2), Port: 40000} }

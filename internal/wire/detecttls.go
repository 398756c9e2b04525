package wire

import (
	"io"
	"net"
)

// tlsHandshakeRecord is the first byte that a TLS client sends. No plain protocol of a node starts with it.
const tlsHandshakeRecord = 0x16

// DetectTLS waits for the first byte of an accepted connection, and reports whether it starts a TLS handshake. The returned
// connection delivers that byte again.
func DetectTLS(c net.Conn) (replaying net.Conn, isTLS bool, err error) {
	first := make([]byte, 1)
	_, err = io.ReadFull(c, first)
	if err != nil {
		return nil, false, err
	}
	return &replayConn{Conn: c, unread: first}, first[0] == tlsHandshakeRecord, nil
}

// replayConn is a connection whose first bytes have already been read.
type replayConn struct {
	net.Conn
	unread []byte
}

// Read implements [net.Conn].
func (c *replayConn) Read(p []byte) (int, error) {
	if len(c.unread) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

package clientport

import (
	"errors"
	"net"
	"sync/atomic"
	"testing"
)

// bufferedConn always has more bytes to read, even after Close, like a read that was already in progress.
type bufferedConn struct{ net.Conn }

func (bufferedConn) Read(p []byte) (int, error) { return len(p), nil }
func (bufferedConn) Close() error               { return nil }
func (bufferedConn) RemoteAddr() net.Addr       { return &net.TCPAddr{} }

func TestReadAfterCloseReservesNoMemory(t *testing.T) {
	budget := newInboundBudget(8<<20, 0)
	listener := &Listener{pauses: &pauseDetector{}, limiter: newConnLimiter(1)}
	c := &Conn{Conn: bufferedConn{}, raw: bufferedConn{}, bytesIn: new(atomic.Uint64), inbound: budget, listener: listener}
	listener.limiter.add(c)
	part := make([]byte, 1<<20)

	_, err := c.Read(part)
	if err != nil || budget.usedBytes() != 1<<20 {
		t.Fatalf("Read on an open connection reserved %d bytes and returned the error %v, want 1 MiB and no error", budget.usedBytes(), err)
	}
	_ = c.Close()
	_, err = c.Read(part)
	if !errors.Is(err, errInboundMemory) || budget.usedBytes() != 0 {
		t.Errorf("a closed connection reserved %d bytes with the error %v, want 0 bytes and errInboundMemory", budget.usedBytes(), err)
	}
}

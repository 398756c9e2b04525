package transport

import (
	"container/list"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/conch-lock/conch/internal/wire"
)

var (
	errClosedLocally     = errors.New("connection closed by this node")
	errReplaced          = errors.New("replaced by a newer connection from the same node")
	errEvicted           = errors.New("the connection was closed to make room for newer ones, because its handshake took too long")
	errHandshakeTooLarge = errors.New("the peer sent too many bytes before the handshake was complete")
)

// maxHandshakeBytes limits how much a peer may send before the handshake is complete.
const maxHandshakeBytes = 8 << 10

// conn wraps a network connection with features that DRPC lacks: a deadline for every write, an optional read timeout, a size
// limit during the handshake, byte counters, and a record of the first error.
type conn struct {
	net.Conn                             // the TLS connection if TLS is enabled, and otherwise raw
	raw                     net.Conn     // Close closes raw directly, because closing TLS could block on the peer
	writeTimeout            atomic.Int64 // nanoseconds
	readLimit               atomic.Int64 // bytes that may still be read during the handshake; negative means no limit
	bytesRead, bytesWritten atomic.Pointer[atomic.Uint64]
	readSteps               atomic.Uint64 // incremented before and after each read, so it is odd while a read waits

	handshakeElem *list.Element // the connection's element in Transport.handshaking; guarded by Transport.mu

	ctx  context.Context         // canceled when the connection fails, with the error as its cause
	fail context.CancelCauseFunc // cancels ctx; only the first error is kept

	*wire.Sender

	mu          sync.Mutex
	readTimeout time.Duration // renewed with every read; 0 means no timeout
}

func newConn(c, raw net.Conn, writeTimeout time.Duration, in, out *atomic.Uint64) *conn {
	wrapped := &conn{raw: raw}
	wrapped.ctx, wrapped.fail = context.WithCancelCause(context.Background())
	wrapped.setWriteTimeout(writeTimeout)
	wrapped.setByteCounters(in, out)
	wrapped.readLimit.Store(-1)
	wrapped.setTopLayer(c)
	return wrapped
}

// setTopLayer makes all reads and writes use top, which is raw or wraps it. It must be called before the first of them.
func (c *conn) setTopLayer(top net.Conn) {
	c.Conn = top
	c.Sender = wire.NewSender(top, deadlineWriter{c}, c.countWritten)
}

// setByteCounters sets the counters to which the bytes read and written are added from now on.
func (c *conn) setByteCounters(in, out *atomic.Uint64) {
	c.bytesRead.Store(in)
	c.bytesWritten.Store(out)
}

// setWriteTimeout sets the timeout for subsequent writes.
func (c *conn) setWriteTimeout(d time.Duration) { c.writeTimeout.Store(int64(d)) }

// Read implements [net.Conn]. It renews the read deadline and enforces the handshake's size limit.
func (c *conn) Read(p []byte) (int, error) {
	if err := c.renewReadDeadline(); err != nil {
		c.fail(err)
		return 0, err
	}
	c.readSteps.Add(1)
	n, err := c.Conn.Read(p)
	c.readSteps.Add(1)
	c.bytesRead.Load().Add(uint64(n))
	if left := c.readLimit.Load(); left >= 0 {
		left -= int64(n)
		if left < 0 {
			c.fail(errHandshakeTooLarge)
			return 0, errHandshakeTooLarge
		}
		// The swap fails if the handshake has finished meanwhile, and then no limit applies.
		c.readLimit.CompareAndSwap(left+int64(n), left)
	}
	if err != nil {
		c.fail(err)
	}
	return n, err
}

// Write implements [net.Conn]. See [wire.Sender] for whether it blocks.
func (c *conn) Write(p []byte) (int, error) {
	n, err := c.Sender.Write(p)
	if err != nil {
		c.fail(err)
	}
	return n, err
}

func (c *conn) countWritten(n int) { c.bytesWritten.Load().Add(uint64(n)) }

// deadlineWriter sets the write deadline before each write to a connection.
type deadlineWriter struct{ *conn }

func (t deadlineWriter) Write(p []byte) (int, error) {
	if err := t.Conn.SetWriteDeadline(time.Now().Add(time.Duration(t.writeTimeout.Load()))); err != nil {
		return 0, err
	}
	n, err := t.Conn.Write(p)
	t.countWritten(n)
	if err != nil {
		t.fail(err)
	}
	return n, err
}

func (c *conn) Close() error {
	c.fail(errClosedLocally)
	return c.raw.Close()
}

// finishHandshake lifts the handshake's size limit and deadline, and sets the read timeout. Zero means no timeout.
func (c *conn) finishHandshake(readTimeout time.Duration) error {
	c.readLimit.Store(-1)
	return c.setReadTimeout(readTimeout)
}

// setReadTimeout changes the read timeout, also for a read that is blocked now.
func (c *conn) setReadTimeout(d time.Duration) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readTimeout = d
	if d == 0 {
		return c.SetReadDeadline(time.Time{})
	}
	return c.SetReadDeadline(time.Now().Add(d))
}

func (c *conn) renewReadDeadline() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.readTimeout == 0 {
		return nil
	}
	return c.SetReadDeadline(time.Now().Add(c.readTimeout))
}

// failureCause returns the first error on the connection, or nil.
func (c *conn) failureCause() error { return context.Cause(c.ctx) }

// closedByPeer reports whether err means that the peer closed the connection, as opposed to a timeout.
func closedByPeer(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, errReplaced) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// keepAliveConfig returns TCP keep-alive settings that detect a dead machine after about the given time. The kernel counts in
// whole seconds.
func keepAliveConfig(silence time.Duration) net.KeepAliveConfig {
	const probes = 2
	every := max(time.Second, (silence / (probes + 1)).Truncate(time.Second))
	return net.KeepAliveConfig{Enable: true, Idle: every, Interval: every, Count: probes}
}

package transport

import (
	"fmt"
	"time"

	"storj.io/drpc/drpcwire"

	"github.com/conch-lock/conch/internal/wire"
)

// keptBytes is the largest buffer that is kept for the next message.
const keptBytes = 1 << 20

// link carries the frames of one call on a connection to another node. One goroutine
// reads it and one writes it.
type link struct {
	conn  *conn
	codec *codec
	in    *wire.Reader
	out   *wire.Writer
	buf   []byte // encoded frame
}

func newLink(c *conn, codec *codec) *link {
	return &link{conn: c, codec: codec, in: wire.NewReader(c, codec.max+1024), out: wire.NewWriter(c)}
}

// receive waits for the next frame. A refusal of the other side is the error.
func (l *link) receive(f *frame) error {
	b, err := l.in.Message()
	if err != nil {
		return err
	}
	return l.codec.decode(b, f)
}

// write puts a frame behind those that were not flushed yet. After a sizeError
// the link is as good as before.
func (l *link) write(f *frame) error {
	buf, err := l.codec.encode(l.buf[:0], f)
	if err != nil {
		return err
	}
	if cap(buf) <= keptBytes {
		l.buf = buf
	}
	l.out.Add(drpcwire.KindMessage, buf)
	return nil
}

func (l *link) flush() error { return l.out.Flush() }

// send writes a frame and flushes.
func (l *link) send(f *frame) error {
	if err := l.write(f); err != nil {
		return err
	}
	return l.flush()
}

// refuse tells the other side why this one ends the call.
func (l *link) refuse(why error) {
	l.out.Add(drpcwire.KindError, drpcwire.MarshalError(why))
	_ = l.flush() // the connection ends in either case
}

// linger waits until the other side has closed the connection, for a limited time: closing
// one with unread bytes would destroy the reason that refuse has sent.
func (l *link) linger(patience time.Duration) {
	if l.conn.setReadTimeout(0) == nil && l.conn.SetReadDeadline(time.Now().Add(patience)) == nil {
		l.in.Drain()
	}
}

// close closes the connection.
func (l *link) close() { _ = l.conn.Close() }

// blame returns why the link is of no more use: what the other side said, what happened
// to the connection, or the error at hand, in this order.
func (l *link) blame(p *peer, err error) error {
	if r := refusal(p.id, err); r != nil {
		return r
	}
	if cause := l.conn.why(); cause != nil && cause != errClosedHere {
		return cause
	}
	// Not wrapped: io.EOF stands for many ends that are none of the peer's.
	return fmt.Errorf("transport: stream to node %v ended: %v", p.id, err)
}

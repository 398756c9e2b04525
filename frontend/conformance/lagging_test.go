package conformance

import (
	"io"
	"net"
	"sync/atomic"
	"time"
)

// laggingListener delays the data that its connections receive, and keeps the intervals between the messages.
type laggingListener struct {
	net.Listener
	lag atomic.Int64 // nanoseconds
}

type laggingConn struct {
	net.Conn
	delayed net.Conn // the reading end of the pipe that delivers the data
}

func (l *laggingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	reader, writer := net.Pipe()
	go l.relay(writer, conn)
	return laggingConn{conn, reader}, nil
}

// relay copies data with the listener's lag until the source fails.
func (l *laggingListener) relay(to io.WriteCloser, from io.Reader) {
	type chunk struct {
		data string
		due  time.Time
	}
	chunks, closed := make(chan chunk, 1024), make(chan struct{})
	go func() {
		defer close(closed)
		defer close(chunks)
		for buffer := make([]byte, 4096); ; {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			chunks <- chunk{string(buffer[:n]), time.Now().Add(time.Duration(l.lag.Load()))}
		}
	}()
	for c := range chunks {
		select {
		case <-time.After(time.Until(c.due)):
		case <-closed:
		}
		_, _ = io.WriteString(to, c.data)
	}
	_ = to.Close()
}

func (c laggingConn) Read(b []byte) (int, error) { return c.delayed.Read(b) }

func (c laggingConn) Close() error {
	_ = c.delayed.Close()
	return c.Conn.Close()
}

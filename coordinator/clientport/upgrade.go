package clientport

import (
	"context"

	"github.com/conch-lock/conch/internal/wire"
)

// ServeUpgraded takes back a connection that the HTTP server has given up for another protocol. It calls serve on a goroutine that
// [Listener.Shutdown] waits for, and then closes the connection.
//
// The connection gets no inline writes: the new protocol may write by itself, and block an inline write meanwhile.
func (c *Conn) ServeUpgraded(serve func(ctx context.Context)) {
	c.Sender = wire.NewSender(nil, deadlineWriter{c}, nil)
	l := c.listener
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return // Shutdown closes the connection
	}
	l.wg.Go(func() {
		defer func() { _ = c.Close() }()
		defer l.closeAfterPanic(c)
		serve(l.ctx)
	})
}

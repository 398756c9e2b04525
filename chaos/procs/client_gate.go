//go:build linux

package procs

import (
	"context"
	"errors"
	"net"
	"sync"
)

// clientGate injects network faults into the connections of one client: it can break, reject and stall connections.
type clientGate struct {
	connect func(ctx context.Context, endpoint string) (net.Conn, error) // Opens the underlying connection.

	mu           sync.Mutex
	disconnected bool          // New connections are rejected.
	unblocked    chan struct{} // Closed when traffic resumes. Nil while traffic is not blocked.
	conns        map[*gatedConn]struct{}
}

func newClientGate() *clientGate {
	connect := func(ctx context.Context, endpoint string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "tcp", endpoint)
	}
	return &clientGate{connect: connect, conns: map[*gatedConn]struct{}{}}
}

var errDisconnected = errors.New("the client's network is cut")

func (g *clientGate) dial(ctx context.Context, endpoint string) (net.Conn, error) {
	g.mu.Lock()
	closed := g.disconnected
	g.mu.Unlock()
	if closed {
		return nil, errDisconnected
	}
	if err := g.waitUnblocked(ctx.Done()); err != nil {
		return nil, err
	}
	conn, err := g.connect(ctx, endpoint)
	if err != nil {
		return nil, err
	}
	c := &gatedConn{Conn: conn, gate: g, closed: make(chan struct{})}
	g.mu.Lock()
	g.conns[c] = struct{}{}
	g.mu.Unlock()
	return c, nil
}

// disconnect breaks all connections, and rejects new connections until heal is called.
func (g *clientGate) disconnect() {
	g.mu.Lock()
	g.disconnected = true
	var list []*gatedConn
	for c := range g.conns {
		list = append(list, c)
	}
	g.mu.Unlock()
	for _, c := range list {
		_ = c.Close()
	}
}

// blockTraffic stalls all reads, writes and dials until heal is called.
func (g *clientGate) blockTraffic() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.unblocked == nil {
		g.unblocked = make(chan struct{})
	}
}

// heal undoes disconnect and blockTraffic.
func (g *clientGate) heal() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.disconnected = false
	if g.unblocked != nil {
		close(g.unblocked)
		g.unblocked = nil
	}
}

// waitUnblocked waits until traffic may pass. It returns an error if cancel is closed first.
func (g *clientGate) waitUnblocked(cancel <-chan struct{}) error {
	g.mu.Lock()
	opened := g.unblocked
	g.mu.Unlock()
	if opened == nil {
		return nil
	}
	select {
	case <-opened:
		return nil
	case <-cancel:
		return errDisconnected
	}
}

// gatedConn is a connection whose traffic passes through a clientGate.
type gatedConn struct {
	net.Conn
	gate   *clientGate
	closed chan struct{}
	once   sync.Once
}

func (c *gatedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if held := c.gate.waitUnblocked(c.closed); held != nil {
		return 0, held
	}
	return n, err
}

func (c *gatedConn) Write(p []byte) (int, error) {
	if err := c.gate.waitUnblocked(c.closed); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

func (c *gatedConn) Close() error {
	c.once.Do(func() {
		close(c.closed)
		c.gate.mu.Lock()
		delete(c.gate.conns, c)
		c.gate.mu.Unlock()
	})
	return c.Conn.Close()
}

//go:build linux

package procs

import (
	"bytes"
	"context"
	"net"
	"sync"
	"time"
)

// proxyConnectDelay makes a peer behind the proxy count as distant, so that a node opens every kind of connection to the peer.
const proxyConnectDelay = 30 * time.Millisecond

// peerProxy forwards TCP connections between nodes. On a stalled connection, it accepts data and forwards nothing, not even a close.
type peerProxy struct {
	ctx       context.Context // The end of ctx closes all listeners and connections.
	idleLimit time.Duration   // If positive, a connection that was idle for longer stalls.
	running   sync.WaitGroup

	mu    sync.Mutex
	conns map[*proxiedConn]struct{} // The connections that the dialing node has not closed.
}

// proxiedConn is the state of one connection, guarded by peerProxy.mu.
type proxiedConn struct {
	usedAt     time.Time
	stalled    bool
	isSnapshot bool // Snapshot transfers have a longer timeout than the fault lasts, so they never stall.
}

func newPeerProxy(ctx context.Context, idleLimit time.Duration) *peerProxy {
	return &peerProxy{ctx: ctx, idleLimit: idleLimit, conns: map[*proxiedConn]struct{}{}}
}

// listen forwards a free port of host to target, and returns the address of that port.
func (p *peerProxy) listen(host, target string) (string, error) {
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return "", err
	}
	context.AfterFunc(p.ctx, func() { _ = l.Close() })
	p.running.Go(func() {
		for {
			dialer, err := l.Accept()
			if err != nil {
				return
			}
			p.running.Go(func() { p.serve(dialer, target) })
		}
	})
	return l.Addr().String(), nil
}

func (p *peerProxy) serve(dialer net.Conn, target string) {
	defer dialer.Close()
	time.Sleep(proxyConnectDelay)
	acceptor, err := new(net.Dialer).DialContext(p.ctx, "tcp", target)
	if err != nil {
		return
	}
	context.AfterFunc(p.ctx, func() {
		_ = dialer.Close()
		_ = acceptor.Close()
	})
	c := &proxiedConn{usedAt: time.Now()}
	p.mu.Lock()
	p.conns[c] = struct{}{}
	p.mu.Unlock()
	p.running.Go(func() { p.forward(c, acceptor, dialer) })
	p.forward(c, dialer, acceptor)
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.conns, c)
}

// forward copies one direction of a connection until from ends.
func (p *peerProxy) forward(c *proxiedConn, from, to net.Conn) {
	buffer := make([]byte, 32<<10)
	for {
		n, err := from.Read(buffer)
		p.mu.Lock()
		c.isSnapshot = c.isSnapshot || bytes.Contains(buffer[:n], []byte("Peer/Snapshot"))
		stalled := p.isStalledLocked(c)
		c.stalled, c.usedAt = stalled, time.Now()
		p.mu.Unlock()
		if err != nil {
			if !stalled {
				_ = to.Close()
			}
			return
		}
		if !stalled {
			_, _ = to.Write(buffer[:n]) // The other direction notices a broken connection.
		}
	}
}

func (p *peerProxy) isStalledLocked(c *proxiedConn) bool {
	return !c.isSnapshot && (c.stalled || (p.idleLimit > 0 && time.Since(c.usedAt) > p.idleLimit))
}

// stallAll stalls the open connections. Later connections work.
func (p *peerProxy) stallAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		c.stalled = true
	}
}

// countConns returns the number of open connections, and how many of them are stalled.
func (p *peerProxy) countConns() (open, stalled int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		if p.isStalledLocked(c) {
			stalled++
		}
	}
	return len(p.conns), stalled
}

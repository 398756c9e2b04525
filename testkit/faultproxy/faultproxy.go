// Package faultproxy forwards TCP connections for tests, and injects the faults of networks, proxies and load balancers.
package faultproxy

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/latency"
)

// Mode is what a proxy does with its open and new connections.
type Mode int

// The modes.
const (
	Forward    Mode = iota
	Drop            // data is discarded, but a close is forwarded
	Stall           // data is discarded, and so is a close; a stalled connection never recovers
	Block           // data waits for another mode, so the sender's buffers fill up
	Throttle        // each direction carries Config.BytesPerSecond
	Disconnect      // connections are closed
	BadGateway      // open connections are closed, and new connections get HTTP status 502
)

// DefaultBytesPerSecond is the default of [Config.BytesPerSecond].
const DefaultBytesPerSecond = 40 << 10

// badGatewayResponse has a JSON body, as the errors of API gateways do.
const badGatewayResponse = "HTTP/1.1 502 Bad Gateway\r\nContent-Type: application/json\r\nConnection: close\r\nContent-Length: 25\r\n\r\n" +
	`{"message":"Bad Gateway"}`

// Config describes a proxy. Only Backend is required.
type Config struct {
	Address      string                      // the listen address; by default a free loopback port
	Backend      func(connection int) string // picks the backend for one connection after the other, counted from 0
	ConnectDelay time.Duration               // the pause before a backend is dialed
	IdleLimit    time.Duration               // if positive, a connection that was idle for longer stalls
	NeverStall   string                      // if not empty, IdleLimit and StallConns spare a connection that carried this text

	BytesPerSecond int // the rate of the mode Throttle
}

// RoundRobin returns a [Config.Backend] that uses the backends in turn, without health checks.
func RoundRobin(backends ...string) func(int) string {
	return func(connection int) string { return backends[connection%len(backends)] }
}

// Proxy is a running proxy. It is safe for concurrent use.
type Proxy struct {
	cfg                Config
	listener           net.Listener
	running            sync.WaitGroup
	accepted           atomic.Int64
	forwardedBytes     atomic.Int64
	responseDelayNanos atomic.Int64

	mu          sync.Mutex
	mode        Mode
	modeChanged sync.Cond
	conns       map[*conn]struct{} // the forwarded connections that their clients have not closed
	connsCtx    context.Context    // ends when the connections so far must be closed
	cancelConns context.CancelFunc
}

// conn is the state of one connection, guarded by Proxy.mu.
type conn struct {
	usedAt               time.Time
	stalled, neverStalls bool
}

// Listen starts a proxy, which the caller must close.
func Listen(cfg Config) (*Proxy, error) {
	listener, err := net.Listen("tcp", cmp.Or(cfg.Address, "127.0.0.1:0"))
	if err != nil {
		return nil, err
	}
	p := &Proxy{cfg: cfg, listener: listener, conns: map[*conn]struct{}{}}
	p.modeChanged.L = &p.mu
	p.connsCtx, p.cancelConns = context.WithCancel(context.Background())
	p.running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			backend := cfg.Backend(int(p.accepted.Add(1) - 1))
			p.running.Go(func() { p.serve(client, backend) })
		}
	})
	return p, nil
}

// Start starts a proxy that runs until the end of the test.
func Start(t testing.TB, cfg Config) *Proxy {
	t.Helper()
	p, err := Listen(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	return p
}

// To is like [Start], with a free loopback port and [RoundRobin].
func To(t testing.TB, backends ...string) *Proxy {
	t.Helper()
	return Start(t, Config{Backend: RoundRobin(backends...)})
}

// Address returns the listen address.
func (p *Proxy) Address() string { return p.listener.Addr().String() }

// Accepted returns the number of connections so far.
func (p *Proxy) Accepted() int64 { return p.accepted.Load() }

// ForwardedBytes returns the number of bytes that the proxy has forwarded so far, in both directions.
func (p *Proxy) ForwardedBytes() int64 { return p.forwardedBytes.Load() }

// SetResponseDelay delays the data from the backends.
func (p *Proxy) SetResponseDelay(delay time.Duration) { p.responseDelayNanos.Store(int64(delay)) }

// SetMode changes the mode.
func (p *Proxy) SetMode(mode Mode) {
	p.mu.Lock()
	p.mode = mode
	p.mu.Unlock()
	p.modeChanged.Broadcast()
	if mode == Disconnect || mode == BadGateway {
		p.CloseConns()
	}
}

// CloseConns closes the open connections. Later connections are not affected.
func (p *Proxy) CloseConns() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cancelConns()
	p.connsCtx, p.cancelConns = context.WithCancel(context.Background())
}

// StallConns stalls the open connections. Later connections are not affected.
func (p *Proxy) StallConns() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		c.stalled = true
	}
}

// CountConns returns the number of connections that their clients have not closed, and how many of them are stalled.
func (p *Proxy) CountConns() (open, stalled int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		if p.isStalledLocked(c) {
			stalled++
		}
	}
	return len(p.conns), stalled
}

// Close closes the listener and all connections, and waits for their goroutines.
func (p *Proxy) Close() {
	_ = p.listener.Close()
	p.SetMode(Disconnect)
	p.running.Wait()
}

func (p *Proxy) serve(client net.Conn, backend string) {
	defer client.Close()
	p.mu.Lock()
	mode, ctx := p.mode, p.connsCtx
	p.mu.Unlock()
	switch mode {
	case Disconnect:
		return
	case BadGateway:
		_ = client.SetDeadline(time.Now().Add(5 * time.Second))
		_, _ = client.Read(make([]byte, 4<<10))
		_, _ = io.WriteString(client, badGatewayResponse)
		_, _ = io.Copy(io.Discard, client) // Closing with unread data would reset the connection.
		return
	}
	time.Sleep(p.cfg.ConnectDelay)
	server, err := new(net.Dialer).DialContext(ctx, "tcp", backend)
	if err != nil {
		return
	}
	defer server.Close()
	defer context.AfterFunc(ctx, func() {
		_ = client.Close()
		_ = server.Close()
	})()
	c := &conn{usedAt: time.Now()}
	p.mu.Lock()
	p.conns[c] = struct{}{}
	p.mu.Unlock()
	var responses sync.WaitGroup
	responses.Go(func() { p.forward(c, server, client, &p.responseDelayNanos) })
	p.forward(c, client, server, new(atomic.Int64))
	p.mu.Lock()
	delete(p.conns, c)
	p.mu.Unlock()
	responses.Wait()
}

// forward copies one direction of a connection, including its close.
func (p *Proxy) forward(c *conn, from, to net.Conn, delayNanos *atomic.Int64) {
	delay := func() time.Duration { return time.Duration(delayNanos.Load()) }
	deliver := func(data []byte) {
		switch p.awaitMode(c, data) {
		case Drop, Stall:
			return
		case Throttle:
			time.Sleep(time.Duration(len(data)) * time.Second / time.Duration(cmp.Or(p.cfg.BytesPerSecond, DefaultBytesPerSecond)))
		}
		p.forwardedBytes.Add(int64(len(data)))
		_, _ = to.Write(data) // The other direction notices a broken connection.
	}
	for buffer := make([]byte, 32<<10); ; {
		n, err := from.Read(buffer)
		if delay() > 0 { // Only a delay may read ahead, because Block and Throttle must slow the sender down.
			latency.Forward(io.MultiReader(bytes.NewReader(buffer[:n]), from), delay, deliver)
			break
		}
		if err != nil {
			break
		}
		deliver(buffer[:n])
	}
	if p.awaitMode(c, nil) != Stall {
		_ = to.Close()
	}
}

// awaitMode waits while the proxy blocks. It then records that c carries data, and returns the mode for that data.
func (p *Proxy) awaitMode(c *conn, data []byte) Mode {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.mode == Block {
		p.modeChanged.Wait()
	}
	c.neverStalls = c.neverStalls || (p.cfg.NeverStall != "" && bytes.Contains(data, []byte(p.cfg.NeverStall)))
	c.stalled, c.usedAt = p.isStalledLocked(c), time.Now()
	if c.stalled {
		return Stall
	}
	return p.mode
}

func (p *Proxy) isStalledLocked(c *conn) bool {
	idle := p.cfg.IdleLimit > 0 && time.Since(c.usedAt) > p.cfg.IdleLimit
	return p.mode == Stall || (!c.neverStalls && (c.stalled || idle))
}

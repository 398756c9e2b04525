package clientport

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/coordinator/internal/handshake"
)

// detectTimeout limits the time from accepting a connection until its protocol is known.
const detectTimeout = 10 * time.Second

// Config configures a [Listener].
type Config struct {
	TLS            func() *tls.Config // called for each connection; nil disables TLS
	AcceptPlain    bool               // with TLS, also serve clients that start no TLS handshake
	ProofKey       ed25519.PublicKey  // the key that proves the cluster secret; nil without a secret
	MaxConnections int
	WriteTimeout   time.Duration // the timeout of a single write
	IntakeBytes    int64         // the memory limit for all messages that clients are still sending
	IntakeRest     time.Duration // the minimum age of a connection's last large message before the connection may be closed to free memory
	Log            zerolog.Logger
	// Serve serves a DRPC connection, and returns when the connection ends.
	Serve func(ctx context.Context, c *Conn)
	// HTTP2 is true if an HTTP/2 server accepts from [Listener.HTTP2]. Otherwise HTTP/2 connections go to the HTTP/1.1 server,
	// which rejects them.
	HTTP2 bool
	// Other returns the handler for a connection that starts with the given byte, or nil if the connection is HTTP/1.1. Other is
	// optional.
	Other func(first byte) func(ctx context.Context, c *Conn)
	// Words maps a connection's first word, in upper case, to the handler for the connection. Words takes precedence over Other.
	Words map[string]func(ctx context.Context, c *Conn)
}

// Listener is the client port. It accepts connections and detects their protocol from the first bytes. DRPC connections go to
// Config.Serve. The Listener itself is the [net.Listener] of the HTTP/1.1 server, and [Listener.HTTP2] returns the listener of
// the HTTP/2 server.
//
// A failed accept is retried, so that the port recovers when, for example, the process has run out of file descriptors.
type Listener struct {
	cfg        Config
	base       net.Listener
	inbound    *inboundBudget
	pauses     *pauseDetector
	handshakes *handshake.Server

	accepted, overLimit, acceptErrors, bytesIn, bytesOut atomic.Uint64

	ctx        context.Context // canceled by End
	stop       context.CancelFunc
	http1Conns chan net.Conn
	http2Conns chan net.Conn
	closing    chan struct{} // closed when no more connections are accepted
	closeOnce  sync.Once
	wg         sync.WaitGroup

	mu      sync.Mutex
	closed  bool
	limiter connLimiter
	plain   PlainClients
}

// Listen starts accepting client connections from base.
func Listen(base net.Listener, cfg Config) *Listener {
	l := &Listener{
		cfg:        cfg,
		base:       base,
		inbound:    newInboundBudget(cfg.IntakeBytes, cfg.IntakeRest),
		pauses:     &pauseDetector{start: time.Now()},
		handshakes: handshake.NewServer(),
		http1Conns: make(chan net.Conn),
		http2Conns: make(chan net.Conn),
		closing:    make(chan struct{}),
		limiter:    newConnLimiter(cfg.MaxConnections),
	}
	l.ctx, l.stop = context.WithCancel(context.Background())
	l.wg.Go(l.acceptLoop)
	l.wg.Go(func() { l.pauses.run(l.ctx.Done()) })
	return l
}

func (l *Listener) acceptLoop() {
	var backoff time.Duration
	for {
		raw, err := l.base.Accept()
		if err == nil {
			backoff = 0
			l.accepted.Add(1)
			l.startConn(raw)
			continue
		}
		if errors.Is(err, net.ErrClosed) {
			return
		}
		l.acceptErrors.Add(1)
		backoff = min(max(2*backoff, 5*time.Millisecond), time.Second)
		l.cfg.Log.Error().Err(err).Dur("pause", backoff).Msg("accept failed")
		select {
		case <-time.After(backoff):
		case <-l.closing:
			return
		}
	}
}

// startConn serves a new connection on its own goroutine. At the connection limit, it closes a standby or an unadmitted
// connection, or else the new connection.
func (l *Listener) startConn(raw net.Conn) {
	c := &Conn{
		Conn:            raw,
		raw:             raw,
		writeTimeout:    l.cfg.WriteTimeout,
		bytesIn:         &l.bytesIn,
		bytesOut:        &l.bytesOut,
		inbound:         l.inbound,
		maxPendingBytes: maxUncountedBytes,
		listener:        l,
		openedAt:        time.Now().UnixNano(),
	}
	c.initSender()
	l.mu.Lock()
	closed, added := l.closed, false
	var victim *Conn
	if !closed {
		victim, added = l.limiter.add(c)
		if added {
			l.wg.Go(func() { l.route(c) })
		}
	}
	l.mu.Unlock()
	if !added {
		victim = c
	}
	if victim == nil {
		return
	}
	_ = victim.Close()
	if !closed {
		l.recordOverLimit(victim)
	}
}

// recordOverLimit counts a connection that was rejected or evicted at the connection limit, and logs one in 1024.
func (l *Listener) recordOverLimit(victim *Conn) {
	if l.overLimit.Add(1)%1024 == 1 {
		l.cfg.Log.Warn().Stringer("client", victim.RemoteAddr()).Int("allowed", l.maxConnections()).
			Msg("connection closed: too many clients")
	}
}

// removeConn releases the slot of a closed connection.
func (l *Listener) removeConn(c *Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.limiter.remove(c)
	if c.plain {
		l.plain.record(c, -1)
	}
}

// closeAfterPanic must be deferred. It keeps a panic while serving a connection from ending the node.
func (l *Listener) closeAfterPanic(c *Conn) {
	if p := recover(); p != nil {
		l.cfg.Log.Error().Interface("panic", p).Str("stack", string(debug.Stack())).Msg("panic while serving a connection")
		_ = c.Close()
	}
}

// route runs the TLS handshake, detects the connection's protocol, and passes the connection to the server for that protocol.
func (l *Listener) route(c *Conn) {
	defer l.closeAfterPanic(c)
	setTCPOptions(c.raw)
	_ = c.raw.SetDeadline(time.Now().Add(detectTimeout)) // a dead connection fails at the next step
	if l.cfg.TLS != nil {
		err := l.secure(c)
		if err != nil {
			l.cfg.Log.Debug().Err(err).Stringer("client", c.RemoteAddr()).Msg("TLS handshake failed")
			_ = c.Close()
			return
		}
	}
	proto, err := c.detectProtocol()
	word := ""
	if err == nil && proto == http1 {
		word, err = c.firstWord(maps.Keys(l.cfg.Words))
	}
	if err != nil {
		_ = c.Close()
		return
	}
	_ = c.raw.SetDeadline(time.Time{})
	to := l.http1Conns
	switch {
	case proto == drpc:
		defer func() { _ = c.Close() }()
		l.cfg.Serve(l.ctx, c)
		return
	case proto == http2 && l.cfg.HTTP2:
		c.isHTTP2 = true
		to = l.http2Conns
	case word != "":
		defer func() { _ = c.Close() }()
		l.cfg.Words[word](l.ctx, c)
		return
	case l.cfg.Other != nil:
		if serve := l.cfg.Other(c.replay[0]); serve != nil {
			defer func() { _ = c.Close() }()
			serve(l.ctx, c)
			return
		}
	}
	select {
	case to <- c:
	case <-l.closing:
		_ = c.Close()
	}
}

// Accept implements [net.Listener]. It returns the next HTTP/1.1 connection.
func (l *Listener) Accept() (net.Conn, error) { return l.accept(l.http1Conns) }

func (l *Listener) accept(from chan net.Conn) (net.Conn, error) {
	select {
	case c := <-from:
		return c, nil
	case <-l.closing:
		return nil, net.ErrClosed
	}
}

// HTTP2 returns the listener for the HTTP/2 server; see Config.HTTP2. The connections that it accepts have type *Conn. Closing
// the returned listener closes the port.
func (l *Listener) HTTP2() net.Listener { return http2Listener{l} }

type http2Listener struct{ *Listener }

// Accept implements net.Listener.
func (l http2Listener) Accept() (net.Conn, error) { return l.accept(l.http2Conns) }

// Addr implements net.Listener.
func (l *Listener) Addr() net.Addr { return l.base.Addr() }

// Close implements [net.Listener]. It stops accepting, and leaves existing connections open.
func (l *Listener) Close() error {
	l.closeOnce.Do(func() { close(l.closing) })
	return l.base.Close()
}

// Shutdown closes all connections and waits for the goroutines that serve them.
func (l *Listener) Shutdown() {
	_ = l.Close()
	l.stop()
	l.mu.Lock()
	l.closed = true
	open := make([]*Conn, 0, len(l.limiter.conns))
	for c := range l.limiter.conns {
		open = append(open, c)
	}
	l.mu.Unlock()
	for _, c := range open {
		_ = c.Close()
	}
	l.wg.Wait()
}

// Stats holds the counters and gauges of a [Listener]. Counters start when the port opens.
type Stats struct {
	Connections                 int    // connections that are open now
	Accepted, Limited, Failures uint64 // connections accepted; connections rejected or evicted at the connection limit; failed accept calls
	EvictedForMemory            uint64 // connections closed because incomplete messages used too much memory
	Received, Sent              uint64 // bytes received from and sent to clients
	Unfinished                  int64  // bytes now reserved for incomplete messages
	HandshakesBackedUp          bool   // many TLS handshakes have recently waited for CPU time
}

// Stats returns the listener's current counters and gauges.
func (l *Listener) Stats() Stats {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Stats{
		HandshakesBackedUp: l.handshakes.IsBackedUp(),
		Connections:        len(l.limiter.conns), Accepted: l.accepted.Load(), Limited: l.overLimit.Load(), Failures: l.acceptErrors.Load(),
		EvictedForMemory: l.inbound.evictions.Load(), Received: l.bytesIn.Load(), Sent: l.bytesOut.Load(),
		Unfinished: l.inbound.usedBytes(),
	}
}

package handshake

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"runtime"
	"slices"
	"sync"

	"github.com/conch-lock/conch/internal/wire"
)

var (
	errNoTurn = errors.New("timed out waiting for other TLS handshakes")
	errLeft   = errors.New("the client left while it waited for other TLS handshakes")
)

// Server runs the handshakes of one port. It is safe for concurrent use.
type Server struct {
	turns turns

	mu sync.Mutex
	// limited is a copy of original that waits for a turn. It is reused, because it holds the keys of the session tickets.
	original, limited *tls.Config
}

// NewServer returns a server that lets handshakes use half of the CPUs. The runtime's number follows a container's CPU limit.
func NewServer() *Server {
	return &Server{turns: turns{limit: func() int { return max(1, runtime.GOMAXPROCS(0)/2) }}}
}

// IsBackedUp reports whether many handshakes have recently waited for a turn. Many holders then have no standby connection yet.
func (s *Server) IsBackedUp() bool { return s.turns.isBackedUp() }

// Client is a connection that is about to start its handshake.
type Client struct {
	Conn net.Conn
	// HasLeft reports whether the connection is closed, without reading from it.
	HasLeft func() bool
	// AdmitStandby is called before a standby connection waits for its turn. An error ends the handshake.
	AdmitStandby func() error
}

// Run performs a handshake. It returns the TLS connection even if the handshake fails. ctx limits only the wait for a turn.
func (s *Server) Run(ctx context.Context, client Client, cfg *tls.Config) (*tls.Conn, error) {
	c := &conn{Conn: client.Conn, pending: &pending{ctx: ctx, client: client, turns: &s.turns}}
	secured := tls.Server(c, s.limitedConfig(cfg))
	defer func() {
		c.releaseTurn()
		c.pending = nil
	}()
	return secured, secured.Handshake()
}

// limitedConfig returns a configuration like cfg that waits for a turn once the ClientHello has arrived.
func (s *Server) limitedConfig(cfg *tls.Config) *tls.Config {
	s.mu.Lock()
	defer s.mu.Unlock()
	if cfg != s.original {
		s.original, s.limited = cfg, cfg.Clone()
		s.limited.GetConfigForClient = func(hello *tls.ClientHelloInfo) (chosen *tls.Config, err error) {
			if cfg.GetConfigForClient != nil {
				chosen, err = cfg.GetConfigForClient(hello)
			}
			if err != nil {
				return nil, err
			}
			return chosen, hello.Conn.(*conn).pending.takeTurn(slices.Contains(hello.SupportedProtos, wire.StandbyProtocol))
		}
	}
	return s.limited
}

// pending is the state of a handshake that has not ended.
type pending struct {
	ctx     context.Context
	client  Client
	turns   *turns
	hasTurn bool
}

func (p *pending) takeTurn(isStandby bool) error {
	if isStandby {
		if err := p.client.AdmitStandby(); err != nil {
			return err
		}
	}
	p.hasTurn = p.turns.take(p.ctx, isStandby)
	if !p.hasTurn {
		return errNoTurn
	}
	runtime.Gosched() // A turn is handed over directly, which would let a chain of handshakes pass all other goroutines.
	if p.client.HasLeft() {
		return errLeft
	}
	return nil
}

// conn is the connection below TLS. It gives up the turn before anything that could wait for the client.
type conn struct {
	net.Conn
	pending *pending // nil after the handshake, before which only one goroutine uses the connection
}

// Read implements [net.Conn].
func (c *conn) Read(p []byte) (int, error) {
	c.releaseTurn()
	return c.Conn.Read(p)
}

// Write implements [net.Conn].
func (c *conn) Write(p []byte) (int, error) {
	c.releaseTurn()
	return c.Conn.Write(p)
}

func (c *conn) releaseTurn() {
	if p := c.pending; p != nil && p.hasTurn {
		p.hasTurn = false
		p.turns.release()
	}
}

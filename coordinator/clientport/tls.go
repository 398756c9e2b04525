package clientport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"time"

	"github.com/conch-lock/conch/coordinator/internal/handshake"
	"github.com/conch-lock/conch/internal/wire"
)

// PlainClients describes the clients that use a port with Config.AcceptPlain without TLS.
type PlainClients struct {
	Connections int       // connections that are open now
	LastAddress net.Addr  // the client that most recently connected or disconnected; nil if there was none
	LastSeen    time.Time // when that happened
}

// secure runs the server side of the TLS handshake, after which all reads and writes use TLS. If the port accepts plain
// connections and the client starts no handshake, secure only counts the connection.
func (l *Listener) secure(c *Conn) error {
	if l.cfg.AcceptPlain {
		replaying, isTLS, err := wire.DetectTLS(c.raw)
		if err != nil {
			return err
		}
		c.Conn = replaying
		if !isTLS {
			l.addPlain(c)
			return nil
		}
	}
	ctx, cancel := context.WithDeadline(l.ctx, time.Unix(0, c.openedAt).Add(detectTimeout))
	defer cancel()
	secured, err := l.handshakes.Run(ctx, handshake.Client{
		Conn: c.Conn, HasLeft: func() bool { return c.closed.Load() || peerClosed(c.raw) },
		AdmitStandby: func() error { return l.admitStandby(c) },
	}, l.cfg.TLS())
	if isPlainHTTP(err) {
		rejectPlainHTTP(c.raw)
	}
	if err == nil {
		c.secretProof = checkSecretProof(secured.ConnectionState(), l.cfg.ProofKey)
	}
	c.Conn = secured
	c.initSender()
	return err
}

// addPlain counts a plain connection until removeConn is called for it.
func (l *Listener) addPlain(c *Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !c.closed.Load() {
		c.plain = true
		l.plain.record(c, 1)
	}
}

func (p *PlainClients) record(c *Conn, change int) {
	p.Connections += change
	p.LastAddress, p.LastSeen = c.raw.RemoteAddr(), time.Now()
}

// PlainClients describes the port's clients without TLS. It returns the zero value unless Config.AcceptPlain is set.
func (l *Listener) PlainClients() PlainClients {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.plain
}

// UsesTLS reports whether the connection is encrypted.
func (c *Conn) UsesTLS() bool {
	_, secured := c.Conn.(*tls.Conn)
	return secured
}

// Certificates returns the client's TLS certificate chain, leaf first. The chain has not been verified.
func (c *Conn) Certificates() []*x509.Certificate {
	if secured, ok := c.Conn.(*tls.Conn); ok {
		return secured.ConnectionState().PeerCertificates
	}
	return nil
}

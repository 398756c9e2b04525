package coordinator

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/coordinator/internal/hostport"
	"github.com/conch-lock/conch/coordinator/internal/localsocket"
)

// openListeners opens the ports that have no listener yet, and fills in the default advertised addresses.
func (c *Config) openListeners() error {
	listen := func(l net.Listener, name, address string) (net.Listener, error) {
		if l != nil {
			return l, nil
		}
		l, err := net.Listen("tcp", address)
		if err != nil {
			if op, ok := errors.AsType[*net.OpError](err); ok {
				err = op.Err // the rest of the error would repeat the address
			}
			return nil, fmt.Errorf("cannot open the %s port on %s: %w", name, address, err)
		}
		return l, nil
	}
	var err error
	c.ClientListener, err = listen(c.ClientListener, "client", c.ListenClient)
	if err != nil {
		return err
	}
	c.PeerListener, err = listen(c.PeerListener, "peer", c.ListenPeer)
	if err != nil {
		return err
	}
	if c.ListenMetrics != "" || c.MetricsListener != nil {
		c.MetricsListener, err = listen(c.MetricsListener, "metrics", c.ListenMetrics)
		if err != nil {
			return err
		}
	}
	if c.AdvertiseClient == "" {
		c.AdvertiseClient = c.ClientListener.Addr().String()
		if err := hostport.Check(c.AdvertiseClient, false); err != nil {
			return fmt.Errorf("configuration: AdvertiseClient is required when the client port listens on all interfaces (%s): set it to the address that clients connect to",
				c.AdvertiseClient)
		}
		c.AdvertiseClient = withHostName(c.AdvertiseClient, c.ListenClient)
	}
	if c.AdvertisePeer == "" {
		for _, m := range c.InitialCluster {
			if m.Name == c.Name {
				c.AdvertisePeer = m.Peer
			}
		}
	}
	return nil
}

// withHostName replaces the IP address of a listener with the host name in its configured address, if that has one. Certificates are
// issued for the name, and the name's IP address can change.
func withHostName(listening, configured string) string {
	name, _, _ := net.SplitHostPort(configured)
	_, port, err := net.SplitHostPort(listening)
	if _, notAnIP := netip.ParseAddr(name); err != nil || name == "" || notAnIP == nil {
		return listening
	}
	return net.JoinHostPort(name, port)
}

// serveClientPort serves HTTP/1.1 and HTTP/2 on a listener until the listener is closed.
func (s *Server) serveClientPort(l *clientport.Listener) {
	s.ports = append(s.ports, l)
	s.tasks.Go(func(context.Context) { _ = s.http.Serve(l) })
	if serve := s.frontends.http2Server(); serve != nil {
		s.tasks.Go(func(context.Context) { _ = serve(l.HTTP2()) })
	}
}

// clientPortStats returns the statistics of the client port, which are zero until the node listens. Any goroutine may call it.
func (s *Server) clientPortStats() clientport.Stats {
	select {
	case <-s.listening:
		return s.listener.Stats()
	default:
		return clientport.Stats{}
	}
}

// maxSocketConnections limits the connections to the Unix socket in the data directory.
const maxSocketConnections = 64

// DialSocket connects to the node on this machine that uses the data directory dir. The node treats the connection as proof
// that the client can read the directory. The connection never leaves the machine.
func DialSocket(ctx context.Context, dir string) (c net.Conn, err error) {
	return localsocket.Dial(ctx, dir)
}

// serveLocalSocket serves the Unix socket in the data directory like the client port, but without TLS. If the file system does
// not support sockets, the node still runs, because a local administrator can also connect over TCP.
func (s *Server) serveLocalSocket(cfg clientport.Config) {
	if !s.onOSFileSystem {
		return // the data directory is not on the real file system
	}
	base, err := localsocket.Listen(s.cfg.DataDir)
	if err != nil {
		s.log.Warn().Err(err).Str("data_dir", s.cfg.DataDir).
			Msg("failed to create the Unix socket in the data directory; run conch auth enable against the client port instead")
		return
	}
	cfg.TLS, cfg.MaxConnections = nil, maxSocketConnections
	s.serveClientPort(clientport.Listen(base, cfg))
}

package coordinator

import (
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/clientport"
)

// plainTextStatus describes the plain connections that the node allows although it has certificates. It returns nil if the
// node allows none.
func (s *Server) plainTextStatus() *api.PlainText {
	if !s.cfg.AcceptPlainClients && !s.cfg.AcceptPlainPeers {
		return nil
	}
	status := &api.PlainText{
		AcceptsClients: s.cfg.AcceptPlainClients,
		AcceptsPeers:   s.cfg.AcceptPlainPeers,
		DialsPeers:     s.cfg.DialPlainPeers,
	}
	select {
	case <-s.listening:
	default:
		return status
	}
	clients, idleSince := s.listener.PlainClients(), s.hostStarted
	if clients.LastAddress != nil {
		idleSince = clients.LastSeen
		status.ClientConnections = uint64(clients.Connections)
		status.LastClient, status.LastClientUnixMs = clients.LastAddress.String(), clients.LastSeen.UnixMilli()
	}
	if clients.Connections == 0 {
		status.ClientsIdleMs = uint64(time.Since(idleSince).Milliseconds())
	}
	status.PeersIdleMs = uint64(s.transport.PlainIdle().Milliseconds())
	return status
}

// requiresClientTLS reports whether every connection to the client port uses TLS.
func (c *Config) requiresClientTLS() bool { return c.ClientTLS != nil && !c.AcceptPlainClients }

// SecureFor is like [Local.Secure] for the addresses that a client is told. While the client port also accepts plain
// connections, each client keeps the kind of connection that it has.
func (l *Local) SecureFor(who Caller) (client, peer bool) {
	client, peer = l.Secure()
	conn, known := who.Conn.(*clientport.Conn)
	if known && l.server.cfg.AcceptPlainClients {
		client = conn.UsesTLS()
	}
	return client, peer
}

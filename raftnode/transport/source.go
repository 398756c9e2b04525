package transport

import (
	"net"
	"net/netip"

	"github.com/conch-lock/conch/raftnode"
)

// A pod returns with a new IP address, while DNS caches still have the old one. So after a failed dial, a node tries the peer's
// source IP, from which the peer has connected, with the same port. Certificates are still checked against the peer's address.
//
// In a rolling restart, two restarted nodes would both dial each other's old IP address. So the source IP is stored, and the node
// that restarts later uses it for its first connection.

// peerRecords is a Receiver that stores facts about its peers.
type peerRecords interface {
	RecordedPeer(raftnode.NodeID) (directoryID uint64, sourceIP string)
	RecordSourceIP(id raftnode.NodeID, sourceIP string)
}

var _ peerRecords = (*raftnode.Host)(nil)

// recorded returns what the Receiver has stored about the peer, or zero values.
func (p *peer) recorded() (directoryID uint64, sourceIP string) {
	if records, ok := p.t.receiver.(peerRecords); ok {
		return records.RecordedPeer(p.id)
	}
	return 0, ""
}

// recordSourceIP stores the source IP of an admitted connection in the background, if the peer is dialed by a host name.
func (p *peer) recordSourceIP(c *conn) {
	_, err := netip.ParseAddrPort(p.address())
	if records, ok := p.t.receiver.(peerRecords); ok && err != nil {
		p.t.wg.Go(func() { _ = p.t.callWithRecover(p.id, func() { records.RecordSourceIP(p.id, c.remoteIP()) }) })
	}
}

// remoteIP returns the IP address of the other end, or "" if the connection is not a TCP connection.
func (c *conn) remoteIP() string {
	if remote, ok := c.RemoteAddr().(*net.TCPAddr); ok {
		return remote.AddrPort().Addr().Unmap().String()
	}
	return ""
}

// endpoint says where to dial a peer.
type endpoint struct {
	address  string // one of the peer's addresses, which its certificate must match
	sourceIP string // if set, is dialed in place of the host of address
}

// dialAddress returns the host and port to connect to.
func (e endpoint) dialAddress() string {
	_, port, err := net.SplitHostPort(e.address)
	if err != nil || e.sourceIP == "" {
		return e.address
	}
	return net.JoinHostPort(e.sourceIP, port)
}

// dialMain opens the main connection at an address, or else at the peer's source IP. The error is always that of the address,
// because the source IP may belong to a proxy or a NAT gateway.
func (p *peer) dialMain(address string) (*frameStream, endpoint, error) {
	direct := endpoint{address: address}
	stream, err := p.dial(p.ctx, direct, rpcMessages)
	if err == nil {
		return stream, direct, nil
	}
	fallback := endpoint{address: address, sourceIP: p.sourceIP()}
	if fallback.dialAddress() == address {
		return nil, direct, err
	}
	stream, fallbackErr := p.dial(p.ctx, fallback, rpcMessages)
	if fallbackErr != nil {
		p.log.Debug().Err(fallbackErr).Str("address", fallback.dialAddress()).Msg("cannot connect to the peer's source address")
		return nil, direct, err
	}
	return stream, fallback, nil
}

// sourceIP returns the source IP of the peer's main connection. Without such a connection, it returns the stored source IP until this
// node has reached the peer once, and then "".
func (p *peer) sourceIP() string {
	p.mu.Lock()
	in := p.in
	p.mu.Unlock()
	if in != nil {
		return in.remoteIP()
	}
	if p.connects.Load() > 0 {
		return ""
	}
	_, stored := p.recorded()
	return stored
}

// currentEndpoint returns the endpoint of the main connection, or the address that is dialed next.
func (p *peer) currentEndpoint() endpoint {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.connected {
		return p.outEndpoint
	}
	return endpoint{address: p.addressLocked()}
}

package etcd

import (
	"context"
	"errors"
	"net"

	"google.golang.org/grpc/credentials"
)

// passthroughCredentials are gRPC transport credentials that only make the connection available to call handlers. Any TLS
// handshake has already been done by the client listener.
type passthroughCredentials struct{}

// connAuthInfo gives a call handler access to its connection.
type connAuthInfo struct {
	net.Conn // the connection as the client listener accepted it
	tracked  *trackedConn
}

// AuthType implements credentials.AuthInfo.
func (connAuthInfo) AuthType() string { return "conch" }

// ServerHandshake implements credentials.TransportCredentials.
func (passthroughCredentials) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	l := &trackedConn{Conn: c}
	return l, connAuthInfo{c, l}, nil
}

// ClientHandshake implements credentials.TransportCredentials.
func (passthroughCredentials) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("these credentials are for a server")
}

// Info implements credentials.TransportCredentials.
func (passthroughCredentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "conch"}
}

// Clone implements credentials.TransportCredentials.
func (k passthroughCredentials) Clone() credentials.TransportCredentials { return k }

// OverrideServerName implements credentials.TransportCredentials.
func (passthroughCredentials) OverrideServerName(string) error { return nil }

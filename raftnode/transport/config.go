package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/conch-lock/conch/raftnode"
	"github.com/rs/zerolog"
)

// Config configures a Transport. The zero value of a size or a duration selects its default.
type Config struct {
	// Listener accepts the peers' connections. The transport closes it.
	Listener net.Listener

	// ServerTLS and ClientTLS enable TLS for accepted and dialed connections; set both or neither. They are called for each
	// connection, so that certificates can be renewed. For mutual TLS, set the server's ClientAuth to
	// tls.RequireAndVerifyClientCert. If the client configuration has no ServerName, the host of the peer's address is used.
	ServerTLS, ClientTLS func() *tls.Config

	// AcceptPlain also accepts connections without TLS, and DialPlain dials without TLS. They allow enabling TLS one node at a
	// time. VerifyPeer is not called for a plain connection, and a failed TLS connection is never repeated as a plain one.
	AcceptPlain, DialPlain bool

	// Dial replaces the default TCP dialer, for tunnels and simulated networks. TLS is layered on top of the returned
	// connection.
	Dial func(ctx context.Context, address string) (net.Conn, error)

	// VerifyPeer, if set, checks that a connection's certificates belong to the node with the given ID and address. It is called
	// once per connection, on both sides. Nodes that are not known peers are rejected without a call.
	VerifyPeer func(id raftnode.NodeID, address string, state tls.ConnectionState) error

	// VerifyRequester, if set, implements [raftnode.Requester.Verify] for a one-off request that arrives over TLS.
	VerifyRequester func(name string, addresses []string, state tls.ConnectionState) error

	// Name, if not nil, returns a node's name for log messages.
	Name func(raftnode.NodeID) string

	// Logger must not block its caller: use a writer that drops when it is full.
	Logger zerolog.Logger

	// MaxMessageBytes limits the encoded size of one message. The default and maximum is 8 MiB. The sender drops larger
	// messages. All nodes should use the same value.
	MaxMessageBytes int

	// Urgent, App and Bulk limit the three lanes of each peer's send queue. Defaults: 4,096 messages and 4 MiB; 16,384 and 16
	// MiB; 4,096 and 32 MiB. A message is diverted to the bulk connection only if all queued messages together stay
	// within the limits of its lane.
	Urgent, App, Bulk LaneLimits

	// DialTimeout limits one connection attempt. Default 1 s.
	DialTimeout time.Duration
	// HandshakeTimeout limits the time from connecting to the first message, on both sides. Default 2 s.
	HandshakeTimeout time.Duration
	// WriteTimeout is how long a write may block before the connection is closed. Default 5 s.
	WriteTimeout time.Duration
	// SilenceTimeout is how long data or TCP keep-alive probes may remain unacknowledged before the connection is closed. It is also
	// how long the peer may send nothing on a connection, but at least five ping intervals. If the peer answers on no connection,
	// three fifths of that time apply. Default 5 s, at least 1 s.
	SilenceTimeout time.Duration
	// RetryMin and RetryMax limit the exponential backoff between connection attempts, which has a jitter of ±50%. Defaults 30
	// ms and 650 ms, so that the first retry comes after 15 to 45 ms and later retries within 1 s.
	RetryMin, RetryMax time.Duration
	// PingInterval is how often the round-trip time to a peer is measured, and how often the peer sends keep-alives. Default 1 s.
	PingInterval time.Duration

	// SnapshotStallTimeout is how long a snapshot transfer may make no progress, on either side. Default 30 s.
	SnapshotStallTimeout time.Duration
	// SnapshotFinishTimeout is how long the receiver may take after the last
	// byte, to make the snapshot durable and load it. Default 5 min.
	SnapshotFinishTimeout time.Duration
	// MaxSnapshots limits the snapshots that are received concurrently, and the snapshots that are sent concurrently to one
	// peer. Default 4.
	MaxSnapshots int

	// MaxConnections limits the accepted connections, and MaxHandshakes the connections that are still in the handshake. At
	// either limit, the oldest connection in the handshake is evicted; if there is none, the new connection is closed. Defaults
	// 1,024 and 64.
	MaxConnections, MaxHandshakes int
}

// LaneLimits limits one lane of a peer's send queue. When either limit is reached, further messages for the lane are dropped.
type LaneLimits struct {
	Messages int
	Bytes    int // estimated from the sizes of the messages' entries
}

const maxMessageBytes = 8 << 20

func (c Config) withDefaults() Config {
	setInt := func(v *int, to int) {
		if *v == 0 {
			*v = to
		}
	}
	setDuration := func(v *time.Duration, to time.Duration) {
		if *v == 0 {
			*v = to
		}
	}
	setInt(&c.MaxMessageBytes, maxMessageBytes)
	setInt(&c.Urgent.Messages, 4096)
	setInt(&c.Urgent.Bytes, 4<<20)
	setInt(&c.App.Messages, 16384)
	setInt(&c.App.Bytes, 16<<20)
	setInt(&c.Bulk.Messages, 4096)
	setInt(&c.Bulk.Bytes, 32<<20)
	setDuration(&c.DialTimeout, time.Second)
	if c.Dial == nil {
		c.Dial = newDialer(c.DialTimeout).dial
	}
	setDuration(&c.HandshakeTimeout, 2*time.Second)
	setDuration(&c.WriteTimeout, 5*time.Second)
	setDuration(&c.SilenceTimeout, 5*time.Second)
	setDuration(&c.RetryMin, 30*time.Millisecond)
	setDuration(&c.RetryMax, 650*time.Millisecond)
	setDuration(&c.PingInterval, time.Second)
	setDuration(&c.SnapshotStallTimeout, 30*time.Second)
	setDuration(&c.SnapshotFinishTimeout, 5*time.Minute)
	setInt(&c.MaxSnapshots, 4)
	setInt(&c.MaxConnections, 1024)
	setInt(&c.MaxHandshakes, 64)
	return c
}

// validate returns an error for each invalid setting. The caller must fill in the defaults first.
func (c Config) validate() error {
	var problems []error
	bad := func(format string, args ...any) {
		problems = append(problems, fmt.Errorf("transport: "+format, args...))
	}
	if c.Listener == nil {
		bad("Listener is required")
	}
	if (c.ServerTLS == nil) != (c.ClientTLS == nil) {
		bad("ServerTLS and ClientTLS must be set together")
	}
	if c.VerifyPeer != nil && c.ServerTLS == nil {
		bad("VerifyPeer requires ServerTLS and ClientTLS")
	}
	if c.MaxMessageBytes < 1024 || c.MaxMessageBytes > maxMessageBytes {
		bad("MaxMessageBytes is %d: it must be between 1024 and %d", c.MaxMessageBytes, maxMessageBytes)
	}
	for name, n := range map[string]int{
		"Urgent.Messages": c.Urgent.Messages, "Urgent.Bytes": c.Urgent.Bytes,
		"App.Messages": c.App.Messages, "App.Bytes": c.App.Bytes,
		"Bulk.Messages": c.Bulk.Messages, "Bulk.Bytes": c.Bulk.Bytes,
		"MaxSnapshots": c.MaxSnapshots, "MaxConnections": c.MaxConnections, "MaxHandshakes": c.MaxHandshakes,
	} {
		if n < 1 {
			bad("%s is %d: it must be at least 1", name, n)
		}
	}
	for name, d := range map[string]time.Duration{
		"DialTimeout": c.DialTimeout, "HandshakeTimeout": c.HandshakeTimeout, "WriteTimeout": c.WriteTimeout,
		"RetryMin": c.RetryMin, "PingInterval": c.PingInterval,
		"SnapshotStallTimeout": c.SnapshotStallTimeout, "SnapshotFinishTimeout": c.SnapshotFinishTimeout,
	} {
		if d < time.Millisecond {
			bad("%s is %v: it must be at least 1ms", name, d)
		}
	}
	if c.SilenceTimeout < time.Second {
		bad("SilenceTimeout is %v: it must be at least 1s", c.SilenceTimeout)
	}
	if c.RetryMax < c.RetryMin {
		bad("RetryMax (%v) must be at least RetryMin (%v)", c.RetryMax, c.RetryMin)
	}
	return errors.Join(problems...)
}

package transport

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/raftnode"
)

// testCA is a certificate authority for tests.
type testCA struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	pool *x509.CertPool
}

func newTestCA(t *testing.T) *testCA {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	a := &testCA{key: key, pool: x509.NewCertPool()}
	a.cert, err = x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	a.pool.AddCert(a.cert)
	return a
}

// configureTLS returns a configuration change that gives node id a certificate with the node's name, and requires peers to
// have a certificate from the CA trust.
func (a *testCA) configureTLS(t *testing.T, trust *testCA, id raftnode.NodeID) func(*Config) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(2), NotAfter: time.Now().Add(time.Hour),
		Subject: pkix.Name{CommonName: fmt.Sprintf("node-%v", id)}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, &key.PublicKey, a.key)
	if err != nil {
		t.Fatal(err)
	}
	pair := []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}
	return func(c *Config) {
		server := &tls.Config{Certificates: pair, ClientCAs: trust.pool, ClientAuth: tls.RequireAndVerifyClientCert}
		client := &tls.Config{Certificates: pair, RootCAs: trust.pool}
		c.ServerTLS = func() *tls.Config { return server }
		c.ClientTLS = func() *tls.Config { return client }
		c.VerifyPeer = func(id raftnode.NodeID, _ string, state tls.ConnectionState) error {
			if name := state.PeerCertificates[0].Subject.CommonName; name != fmt.Sprintf("node-%v", id) {
				return fmt.Errorf("it names %s", name)
			}
			return nil
		}
	}
}

func TestMessagesAndSnapshotsArriveOverMutualTLS(t *testing.T) {
	checkLeaks(t)
	ca := newTestCA(t)
	a, b := startNode(t, 1, ca.configureTLS(t, ca, 1)), startNode(t, 2, ca.configureTLS(t, ca, 2))
	connectNodes(t, a, b)
	for i := range uint64(100) {
		a.Send(1, heartbeatMessage(1, 2, i))
	}
	for i := range uint64(100) {
		if got := receiveOrFail(t, b.got, "a message"); got.msg.GetCommit() != i {
			t.Fatalf("node 2 received the message %v, want the heartbeat with commit index %d", got.msg, i)
		}
	}
	got := make(chan receivedSnapshot, 1)
	b.onSnapshot(reportSnapshotsTo(got))
	a.SendSnapshot(8, snapshotMessage(1, 2, 42), newRandomContent(1<<20, nil).open)
	if s := receiveOrFail(t, got, "a snapshot"); s.err != nil || s.bytes != 1<<20 {
		t.Errorf("the receiver read %d bytes of the snapshot with the error %v, want %d bytes and no error", s.bytes, s.err, 1<<20)
	}
	if end := receiveOrFail(t, a.ended, "the SnapshotSent call"); end.err != nil {
		t.Errorf("sending the snapshot failed: %v", end.err)
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	receiveOrFail(t, a.lost, "the PeerLost call")
}

func TestConnectionWithMissingUntrustedOrWrongCertificateIsRejected(t *testing.T) {
	ca, other := newTestCA(t), newTestCA(t)
	for name, c := range map[string]struct {
		dialer func(*Config)
		want   string
	}{
		"signed by another CA": {other.configureTLS(t, ca, 1), "tls: "},
		"of another node": {
			ca.configureTLS(t, ca, 5), "the certificate does not belong to node 0000000000000001: it names node-0000000000000005",
		},
		"no TLS":                 {nil, ""},
		"other side not trusted": {ca.configureTLS(t, other, 1), "certificate signed by unknown authority"},
		"other side another node": {func(c *Config) {
			ca.configureTLS(t, ca, 1)(c)
			c.VerifyPeer = rejectAllPeers
		}, "does not belong to node 0000000000000002: never"},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := startNode(t, 1, c.dialer), startNode(t, 2, ca.configureTLS(t, ca, 2))
			b.SetPeers(map[raftnode.NodeID][]string{1: {a.addr}})
			a.SetPeers(map[raftnode.NodeID][]string{2: {b.addr}})
			a.waitFor(t, 2, "rejected", func(s PeerStats) bool {
				return s.DialFailures > 0 && strings.Contains(s.LastError, c.want)
			})
			if s, _ := a.statsOf(2); s.Connects != 0 {
				t.Errorf("the rejected node connected %d times, want 0: %+v", s.Connects, s)
			}
		})
	}
}

// TestNodesConnectDuringTLSMigrationOnlyWithCompatibleSettings connects a node at each stage of enabling TLS to a node at each stage.
func TestNodesConnectDuringTLSMigrationOnlyWithCompatibleSettings(t *testing.T) {
	ca, other := newTestCA(t), newTestCA(t)
	stage := func(issuer *testCA, id raftnode.NodeID, acceptPlain, dialPlain bool) func(*Config) {
		return func(c *Config) {
			issuer.configureTLS(t, ca, id)(c)
			c.AcceptPlain, c.DialPlain = acceptPlain, dialPlain
		}
	}
	for name, c := range map[string]struct {
		dialer, acceptor func(*Config)
		connects         bool
	}{
		"plain to accepting":          {nil, stage(ca, 2, true, true), true},
		"accepting to plain":          {stage(ca, 1, true, true), nil, true},
		"dialing TLS to accepting":    {stage(ca, 1, true, false), stage(ca, 2, true, true), true},
		"dialing TLS to strict":       {stage(ca, 1, true, false), stage(ca, 2, false, false), true},
		"dialing plain to strict":     {stage(ca, 1, true, true), stage(ca, 2, false, false), false},
		"no fallback to a plain node": {stage(ca, 1, true, false), nil, false},
		"no fallback from a wrong CA": {stage(other, 1, true, false), stage(ca, 2, true, true), false},
		"another node's certificate":  {stage(ca, 5, true, false), stage(ca, 2, true, true), false},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := startNode(t, 1, c.dialer), startNode(t, 2, c.acceptor)
			b.SetPeers(map[raftnode.NodeID][]string{1: {a.addr}})
			a.SetPeers(map[raftnode.NodeID][]string{2: {b.addr}})
			a.waitFor(t, 2, "connected or rejected three times", func(s PeerStats) bool { return s.Connects > 0 || s.DialFailures >= 3 })
			s, _ := a.statsOf(2)
			if connected := s.Connects > 0; connected != c.connects {
				t.Errorf("node 1 has connected to node 2: %t, want %t; statistics: %+v", connected, c.connects, s)
			}
		})
	}
}

// TestTransportReportsTimeSinceLastPlaintextConnectionClosed checks that only an open connection without TLS keeps the idle time at 0.
func TestTransportReportsTimeSinceLastPlaintextConnectionClosed(t *testing.T) {
	ca := newTestCA(t)
	acceptor := startNode(t, 2, func(c *Config) {
		ca.configureTLS(t, ca, 2)(c)
		c.AcceptPlain = true
	})
	secure, plain := startNode(t, 1, ca.configureTLS(t, ca, 1)), startNode(t, 3, nil)
	acceptor.SetPeers(map[raftnode.NodeID][]string{1: {secure.addr}, 3: {plain.addr}})
	secure.SetPeers(map[raftnode.NodeID][]string{2: {acceptor.addr}})
	acceptor.waitFor(t, 1, "connected both ways", func(s PeerStats) bool {
		dialed, _ := secure.statsOf(2)
		return s.Connects > 0 && dialed.Connects > 0
	})
	if least, idle := time.Since(acceptor.start), acceptor.PlainIdle(); idle < least {
		t.Errorf("with only a TLS peer, PlainIdle = %v, want at least the uptime, %v", idle, least)
	}
	plain.SetPeers(map[raftnode.NodeID][]string{2: {acceptor.addr}})
	acceptor.waitFor(t, 3, "counted as a plain connection", func(PeerStats) bool { return acceptor.PlainIdle() == 0 })
	closing := time.Now()
	_ = plain.Close()
	acceptor.waitFor(t, 3, "no longer counted", func(PeerStats) bool { return acceptor.PlainIdle() > 0 })
	if idle, most := acceptor.PlainIdle(), time.Since(closing); idle > most {
		t.Errorf("after the peer without TLS has left, PlainIdle = %v, want at most %v", idle, most)
	}
}

// TestNodeWithoutPeersRejectsUnverifiableCertificate checks that a node without configured peers, which normally accepts every node of its
// cluster, rejects a node whose certificate it has nothing to verify against.
func TestNodeWithoutPeersRejectsUnverifiableCertificate(t *testing.T) {
	ca := newTestCA(t)
	a, b := startNode(t, 1, ca.configureTLS(t, ca, 1)), startNode(t, 2, ca.configureTLS(t, ca, 2))
	a.SetPeers(map[raftnode.NodeID][]string{2: {b.addr}})
	a.waitFor(t, 2, "rejected", func(s PeerStats) bool {
		return strings.Contains(s.LastError, "node 0000000000000001 is not a member, according to node 0000000000000002")
	})
}

func rejectAllPeers(raftnode.NodeID, string, tls.ConnectionState) error { return fmt.Errorf("never") }

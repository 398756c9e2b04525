package coordinator

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"net"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/internal/certs"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/testkit/testnet"
)

// testCA signs certificates of nodes and clients.
type testCA struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	pool *x509.CertPool
}

func newTestCA(t *testing.T) *testCA {
	t.Helper()
	a := &testCA{pool: x509.NewCertPool()}
	a.cert, a.key = a.signCertificate(t, &x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign})
	a.pool.AddCert(a.cert)
	return a
}

// signCertificate creates a certificate. The first certificate is self-signed.
func (a *testCA) signCertificate(t *testing.T, template *x509.Certificate) (*x509.Certificate, *ecdsa.PrivateKey) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template.SerialNumber = big.NewInt(time.Now().UnixNano())
	template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	issuer, signer := a.cert, a.key
	if issuer == nil {
		issuer, signer = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, issuer, &key.PublicKey, signer)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return cert, key
}

// configureTLS makes a node use a certificate on both ports, as conch serve does.
func (a *testCA) configureTLS(t *testing.T, cfg *Config, template x509.Certificate) {
	t.Helper()
	cert, key := a.signCertificate(t, &template)
	pair := []tls.Certificate{{Certificate: [][]byte{cert.Raw}, PrivateKey: key}}
	cfg.PeerClientTLS = staticTLS(&tls.Config{Certificates: pair, RootCAs: a.pool})
	cfg.PeerServerTLS = staticTLS(&tls.Config{Certificates: pair, ClientCAs: a.pool, ClientAuth: tls.RequireAndVerifyClientCert})
}

// staticTLS returns a source of a TLS configuration whose certificates are never renewed.
func staticTLS(cfg *tls.Config) func() *tls.Config {
	return func() *tls.Config { return cfg }
}

func TestPeerCertificateMustMatchNodeAddressOrURI(t *testing.T) {
	ca := newTestCA(t)
	uri := func(text string) []*url.URL {
		u, err := url.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		return []*url.URL{u}
	}
	forClients := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	for _, x := range []struct {
		name, address string
		cert          x509.Certificate
		refused       string // empty if the certificate is accepted
	}{
		{"the node's own", "n2.example:7754", x509.Certificate{DNSNames: []string{"n2.example"}}, ""},
		{"by address", "10.0.0.2:7754", x509.Certificate{IPAddresses: []net.IP{net.IPv4(10, 0, 0, 2)}}, ""},
		{"by an IPv6 address", "[fd00::2]:7754", x509.Certificate{IPAddresses: []net.IP{net.ParseIP("fd00::2")}}, ""},
		{"shared by all nodes", "n2.example:7754", x509.Certificate{DNSNames: []string{"n1.example", "n2.example", "n3.example"}}, ""},
		{"wildcard for a service's pods", "conch-2.conch.prod.svc:7754", x509.Certificate{DNSNames: []string{"*.conch.prod.svc"}}, ""},
		{"for servers and clients", "n2.example:7754", x509.Certificate{
			DNSNames: []string{"n2.example"}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		}, ""},
		{"by URI", "moved.example:7754", x509.Certificate{URIs: uri("conch://prod/node/n2")}, ""},
		{"by URI beside another one", "n2.example:7754", x509.Certificate{
			URIs: append(uri("spiffe://prod/conch"), uri("conch://prod/node/n2")...),
		}, ""},

		{"another node's", "n2.example:7754", x509.Certificate{DNSNames: []string{"n3.example"}}, "valid for n3.example, not n2.example"},
		{"a user's", "n2.example:7754", x509.Certificate{
			Subject: pkix.Name{CommonName: "n2.example"},
		}, `node "n2" needs a server certificate`},
		{
			"a user's, by mail", "n2.example:7754", x509.Certificate{EmailAddresses: []string{"a@n2.example"}},
			`node "n2" needs a server certificate`,
		},
		{"a job's on the node's machine", "10.0.0.2:7754", x509.Certificate{
			IPAddresses: []net.IP{net.IPv4(10, 0, 0, 2)}, ExtKeyUsage: forClients,
		}, "incompatible key usage"},
		{"another node's of the same machine", "10.0.0.2:7754", x509.Certificate{
			IPAddresses: []net.IP{net.IPv4(10, 0, 0, 2)}, URIs: uri("conch://prod/node/n3"),
		}, `the certificate is for conch://prod/node/n3, but node "n2" needs a certificate for conch://prod/node/n2`},
		{
			"a node of another cluster", "n2.example:7754", x509.Certificate{URIs: uri("conch://test/node/n2")},
			"the certificate is for conch://test/node/n2",
		},
		{"no address is known", "", x509.Certificate{DNSNames: []string{"n2.example"}}, `node "n2": its address is unknown`},
	} {
		t.Run(x.name, func(t *testing.T) {
			cert, _ := ca.signCertificate(t, &x.cert)
			c := certs.PeerVerifier{
				Cluster:    "prod",
				DialConfig: staticTLS(&tls.Config{RootCAs: ca.pool}),
				Member:     func(raftnode.NodeID) raftnode.Member { return raftnode.Member{Name: "n2"} },
			}
			err := c.Verify(2, x.address, tls.ConnectionState{PeerCertificates: []*x509.Certificate{cert}})
			if x.refused == "" {
				if err != nil {
					t.Errorf("Verify of the peer certificate returned the error %v, want no error", err)
				}
			} else if err == nil || !strings.Contains(err.Error(), x.refused) {
				t.Errorf("Verify of the peer certificate returned the error %v, want an error with %q", err, x.refused)
			}
		})
	}
}

// TestPeersRejectNodeThatPresentsClientCertificate checks that a client certificate from the nodes' CA does not let its owner act
// as a node.
func TestPeersRejectNodeThatPresentsClientCertificate(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		ca := newTestCA(t)
		shared := x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
		c := newTestCluster(t, 3, func(cfg *Config) { ca.configureTLS(t, cfg, shared) })
		leader := c.waitForLeader()
		intruder := (leader + 1) % 3
		c.killNode(intruder)
		c.change = func(cfg *Config) { ca.configureTLS(t, cfg, x509.Certificate{Subject: pkix.Name{CommonName: "job"}}) }
		s := c.startNode(intruder, nil)
		eventually(t, "both other nodes to reject the certificate", func() bool {
			refused := 0
			for _, p := range s.transport.Stats().Peers {
				if strings.Contains(p.LastError, "the certificate does not belong to node") && !p.Connected {
					refused++
				}
			}
			return refused == 2
		})
		c.killNode(intruder)
		c.change = func(cfg *Config) { ca.configureTLS(t, cfg, shared) }
		waitReady(t, c.startNode(intruder, nil))
	})
}

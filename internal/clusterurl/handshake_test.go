package clusterurl

import (
	"bufio"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"testing"
)

// newCluster returns a client configuration with a new cluster key, and a certificate for name under that key.
func newCluster(t *testing.T, name string) (*tls.Config, tls.Certificate) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	ca, caErr := Anchor(Key(&key.PublicKey))
	cfg, err := TLS(Key(&key.PublicKey))
	if err := errors.Join(caErr, err); err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{DNSNames: []string{name}, NotAfter: ca.NotAfter}
	der, err := x509.CreateCertificate(rand.Reader, template, ca, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return cfg, tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

// bufferedConn reads ahead. Over a bare pipe, a client's alert and the rest of the server's handshake would wait for each other.
type bufferedConn struct {
	net.Conn
	reader *bufio.Reader
}

func (c bufferedConn) Read(p []byte) (int, error) { return c.reader.Read(p) }

// shakeHands connects to a server with the ALPN list of a node, and returns the hello that the server has seen.
func shakeHands(cfg *tls.Config, endpoint string, cert tls.Certificate) (hello *tls.ClientHelloInfo, err error) {
	near, far := net.Pipe()
	server := tls.Server(far, &tls.Config{
		NextProtos: []string{"http/1.1", "h2"},
		GetCertificate: func(seen *tls.ClientHelloInfo) (*tls.Certificate, error) {
			hello = seen
			return &cert, nil
		},
	})
	done := make(chan error)
	go func() { done <- server.Handshake() }()
	err = tls.Client(bufferedConn{near, bufio.NewReader(near)}, ForEndpoint(cfg, endpoint)).Handshake()
	_ = near.Close()
	<-done
	return hello, err
}

func TestClientWithKeyNamesItsHostAndTrustsOnlyTheKey(t *testing.T) {
	cfg, node := newCluster(t, ServerName)
	_, otherNode := newCluster(t, ServerName)
	for endpoint, want := range map[string]string{
		"locks.example:1": "locks.example", "locks.example.:1": "locks.example", "10.0.0.1:1": ServerName, "[::1]:1": ServerName,
	} {
		hello, err := shakeHands(cfg, endpoint, node)
		if err != nil {
			t.Fatalf("the handshake with %s failed: %v", endpoint, err)
		}
		if hello.ServerName != want || !RequestsKeyCertificate(hello) {
			t.Errorf("for %s, the client sent the name %q and %q, want %q and a request for the key's certificate",
				endpoint, hello.ServerName, hello.SupportedProtos, want)
		}
		if _, err := shakeHands(cfg, endpoint, otherNode); !IsWrongKey(cfg, err) {
			t.Errorf("the handshake with another cluster at %s returned %v, want a wrong key", endpoint, err)
		}
	}
}

func TestClientWithKeyRejectsCertificateThatNamesOnlyTheHost(t *testing.T) {
	cfg, cert := newCluster(t, "locks.example")
	if _, err := shakeHands(cfg, "locks.example:1", cert); !errors.As(err, new(x509.HostnameError)) {
		t.Errorf("the handshake returned %v, want an error about the name %s", err, ServerName)
	}
}

func TestCallbacksOfCallerCanRejectVerifiedNode(t *testing.T) {
	cfg, node := newCluster(t, ServerName)
	rejectVerified := func(chains [][]*x509.Certificate) error {
		if len(chains) == 0 {
			return nil
		}
		return io.ErrNoProgress
	}
	byChain, byState := cfg.Clone(), cfg.Clone()
	byChain.VerifyPeerCertificate = func(_ [][]byte, chains [][]*x509.Certificate) error { return rejectVerified(chains) }
	byState.VerifyConnection = func(state tls.ConnectionState) error { return rejectVerified(state.VerifiedChains) }
	for name, cfg := range map[string]*tls.Config{"VerifyPeerCertificate": byChain, "VerifyConnection": byState} {
		if _, err := shakeHands(cfg, "locks.example:1", node); !errors.Is(err, io.ErrNoProgress) {
			t.Errorf("the handshake returned %v, want the error of %s", err, name)
		}
	}
}

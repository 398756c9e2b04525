package sdk

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/testenv"
)

// serveOnLoopback serves a fake node on a real loopback socket.
func serveOnLoopback(t *testing.T, conf *tls.Config) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f := newFakeCell(t, "n1:1")
	f.wg.Go(func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			far := conn
			if conf != nil {
				far = tls.Server(conn, conf)
			}
			f.wg.Go(func() { f.nodes["n1:1"].serveConn(far, &faultConn{Conn: far, node: f.nodes["n1:1"]}) })
		}
	})
	t.Cleanup(func() {
		_ = ln.Close()
		f.wg.Wait()
	})
	return ln.Addr().String()
}

// newTestCertificate returns a certificate for 127.0.0.1, and a pool that trusts the certificate.
func newTestCertificate(t *testing.T) (tls.Certificate, *x509.CertPool) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	tmpl := &x509.Certificate{
		SerialNumber: big.NewInt(1), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, tmpl, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(cert)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, pool
}

func TestDialSucceedsOnlyIfClientAndServerTLSSettingsMatch(t *testing.T) {
	cert, pool := newTestCertificate(t)
	server := &tls.Config{Certificates: []tls.Certificate{cert}}
	for _, tc := range []struct {
		name           string
		server, client *tls.Config
		want           string // expected in the error message; empty if the call succeeds
	}{
		{name: "plain"},
		{name: "tls", server: server, client: &tls.Config{RootCAs: pool}},
		{name: "unknown authority", server: server, client: &tls.Config{RootCAs: x509.NewCertPool()}, want: "authority: set --cacert"},
		{name: "tls to a plain port", client: &tls.Config{RootCAs: pool}, want: "set CONCH_ENDPOINTS"},
		{name: "plain to a tls port", server: server, want: "if the node uses TLS, set CONCH_URL"},
		{name: "wrong name", server: server, client: &tls.Config{RootCAs: pool, ServerName: "other"}, want: "that the certificate names"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel() // A rejected client retries until its timeout, which is long enough for a slow machine.
			c, err := Dial(t.Context(), Config{
				Endpoints:   []string{serveOnLoopback(t, tc.server)},
				TLS:         tc.client,
				DialTimeout: 3 * time.Second,
			})
			if tc.want != "" {
				if err == nil || !strings.Contains(err.Error(), tc.want) {
					t.Errorf("Dial returned the error %v, want one that says %q", err, tc.want)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			s := mustOpenSession(t, c)
			l := mustLock(t, s, "job")
			if err := l.Unlock(t.Context()); err != nil {
				t.Error(err)
			}
			if err := c.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestDialReportsThatEndpointIsNotConchServer checks that Dial reports when another program, not Conch, listens on the port.
func TestDialReportsThatEndpointIsNotConchServer(t *testing.T) {
	web := httptest.NewServer(http.NotFoundHandler())
	defer web.Close()
	// Dial retries until its context ends, so the context is canceled once the client has logged a failed attempt.
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	cancelOnFailure := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.MessageKey && a.Value.String() == "cannot connect" {
			cancel()
		}
		return a
	}
	logger := slog.New(slog.NewTextHandler(io.Discard, &slog.HandlerOptions{Level: slog.LevelDebug, ReplaceAttr: cancelOnFailure}))
	_, err := Dial(ctx, Config{Endpoints: []string{web.Listener.Addr().String()}, Slog: logger, DialTimeout: testenv.Timeout})
	if err == nil || !strings.Contains(err.Error(), "check that this is a Conch client port") {
		t.Errorf("Dial returned the error %v, want one that says \"check that this is a Conch client port\"", err)
	}
}

func TestDialReportsStoppingNodeAndUnknownCell(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFakeCell(t, "n1:1")
		f.nodes["n1:1"].full = true
		cfg := f.clientConfig()
		cfg.Endpoints = cfg.Endpoints[:1]
		_, err := Dial(t.Context(), cfg)
		wantError(t, "Dial to a node that is stopping", err, ErrUnavailable)
		f.nodes["n1:1"].full = false
		cfg.Cell = "other"
		_, err = Dial(t.Context(), cfg)
		wantError(t, "Dial to another cell", err, ErrCellNotFound)
		f.wg.Wait()
	})
}

// lateContext is a context whose deadline has passed and whose timer has not fired.
type lateContext struct{ context.Context }

func (lateContext) Deadline() (time.Time, bool) { return time.Now().Add(-time.Millisecond), true }

// TestDialTimeoutDoesNotReplaceErrorOfEarlierAttempt checks that an attempt that the deadline interrupts does not replace the error of an
// earlier attempt.
func TestDialTimeoutDoesNotReplaceErrorOfEarlierAttempt(t *testing.T) {
	refused := errors.New("refused")
	d := newClient(Config{Endpoints: []string{"n1:1"}, Now: func() time.Duration { return 0 }}).conns.dialer
	d.handleDialError(t.Context(), "n1:1", refused)
	d.handleDialError(lateContext{t.Context()}, "n1:1", errors.New("i/o timeout"))
	if err := d.unreachableErrorLocked(nil); !errors.Is(err, refused) {
		t.Errorf("the dial error is %v, want the earlier error %q", err, refused)
	}
}

func TestUnreachableErrorMergesEndpointsWithSameReason(t *testing.T) {
	err := &UnreachableError{Attempts: []Attempt{
		{"a:1", errors.New("dial tcp a:1: refused")}, {"b:1", errors.New("timeout")}, {"c:1", errors.New("dial tcp c:1: refused")},
	}}
	if want := "no endpoint could be reached: a:1, c:1: refused; b:1: timeout"; err.Error() != want {
		t.Errorf("the error is %q, want %q", err, want)
	}
}

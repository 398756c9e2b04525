package handshake

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/internal/wire"
	"github.com/conch-lock/conch/testkit/bubble"
)

const signingTime = time.Second

// testPort is a server with one turn, whose signatures take signingTime. Clients are told apart by the server name that they send.
type testPort struct {
	t      *testing.T
	server *Server
	cfg    *tls.Config
	ended  sync.WaitGroup

	mu     sync.Mutex
	signed []string
	errs   map[string]error
}

func withPort(t *testing.T, test func(t *testing.T, p *testPort)) {
	bubble.Test(t, func(t *testing.T) {
		public, private, err := ed25519.GenerateKey(nil)
		if err != nil {
			t.Fatal(err)
		}
		template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour)}
		der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
		if err != nil {
			t.Fatal(err)
		}
		p := &testPort{t: t, server: &Server{turns: turns{limit: func() int { return 1 }}}, errs: map[string]error{}}
		p.cfg = &tls.Config{GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			p.mu.Lock()
			p.signed = append(p.signed, hello.ServerName)
			p.mu.Unlock()
			time.Sleep(signingTime)
			return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}, nil
		}}
		t.Cleanup(func() {
			p.ended.Wait()
			if taken := p.server.turns.taken; taken != 0 {
				t.Errorf("%d turns are taken after all handshakes have ended, want 0", taken)
			}
		})
		test(t, p)
	})
}

// clientConn is the client's end of a connection.
type clientConn struct {
	net.Conn
	hasLeft atomic.Bool
}

func (c *clientConn) Close() error {
	c.hasLeft.Store(true)
	return c.Conn.Close()
}

// accept starts the server's side of a handshake, which waits for its turn for at most 10 s.
func (p *testPort) accept(name string) *clientConn {
	near, far := net.Pipe()
	c := &clientConn{Conn: far}
	p.t.Cleanup(func() { _ = c.Close() })
	p.ended.Go(func() {
		defer near.Close()
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		_, err := p.server.Run(ctx, Client{Conn: near, HasLeft: c.hasLeft.Load, AdmitStandby: func() error { return nil }}, p.cfg)
		p.mu.Lock()
		defer p.mu.Unlock()
		p.errs[name] = err
	})
	return c
}

// connect starts both sides of a handshake, and returns once they wait.
func (p *testPort) connect(name string, cfg *tls.Config) *clientConn {
	c := p.accept(name)
	cfg.ServerName, cfg.InsecureSkipVerify = name, true
	p.ended.Go(func() { _, _ = io.Copy(io.Discard, tls.Client(c, cfg)) })
	synctest.Wait()
	return c
}

func (p *testPort) expectSigned(want ...string) {
	p.t.Helper()
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	if !slices.Equal(p.signed, want) {
		p.t.Errorf("the server has signed for %q, want %q", p.signed, want)
	}
}

func (p *testPort) expectResult(name string, want error) {
	p.t.Helper()
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	if got, hasEnded := p.errs[name]; !hasEnded || !errors.Is(got, want) {
		p.t.Errorf("the handshake of %s has ended = %t with the error %v, want it ended with %v", name, hasEnded, got, want)
	}
}

func TestHandshakesTakeTurnsNewestFirstAndStandbysLast(t *testing.T) {
	withPort(t, func(t *testing.T, p *testPort) {
		p.connect("first", &tls.Config{})
		p.connect("old", &tls.Config{MaxVersion: tls.VersionTLS12})
		p.connect("new", &tls.Config{})
		p.connect("standby", &tls.Config{NextProtos: []string{"http/1.1", wire.StandbyProtocol}})
		p.expectSigned("first")
		time.Sleep(4 * signingTime)
		p.expectSigned("first", "new", "old", "standby")
		for _, name := range []string{"first", "new", "old", "standby"} {
			p.expectResult(name, nil)
		}
	})
}

func TestServerDoesNotSignForClientThatHasLeft(t *testing.T) {
	withPort(t, func(t *testing.T, p *testPort) {
		p.connect("first", &tls.Config{})
		p.connect("waiting", &tls.Config{})
		_ = p.connect("gone", &tls.Config{}).Close()
		time.Sleep(signingTime)
		p.expectSigned("first", "waiting")
		p.expectResult("gone", errLeft)
		time.Sleep(signingTime)
	})
}

// deafConn never reads.
type deafConn struct {
	net.Conn
	done <-chan struct{}
}

func (c deafConn) Read([]byte) (int, error) {
	<-c.done
	return 0, io.EOF
}

func TestSilentOrSlowClientHoldsNoTurn(t *testing.T) {
	withPort(t, func(t *testing.T, p *testPort) {
		p.accept("silent")
		if _, err := p.accept("half a hello").Write([]byte{22, 3, 1, 1, 0, 1}); err != nil {
			t.Fatal(err)
		}
		deaf := tls.Client(deafConn{p.accept("deaf"), t.Context().Done()}, &tls.Config{ServerName: "deaf"})
		p.ended.Go(func() { _ = deaf.Handshake() })
		time.Sleep(signingTime)
		p.connect("slow", &tls.Config{VerifyConnection: func(tls.ConnectionState) error {
			<-t.Context().Done()
			return nil
		}})
		time.Sleep(signingTime)
		p.connect("good", &tls.Config{})
		time.Sleep(signingTime)
		p.expectSigned("deaf", "slow", "good")
		p.expectResult("good", nil)
	})
}

func TestHandshakeThatGetsNoTurnTimesOut(t *testing.T) {
	withPort(t, func(t *testing.T, p *testPort) {
		p.connect("first", &tls.Config{})
		p.connect("buried", &tls.Config{})
		for range 11 {
			p.connect("newer", &tls.Config{})
			time.Sleep(signingTime)
		}
		p.expectResult("buried", errNoTurn)
		time.Sleep(signingTime)
	})
}

func TestBacklogIsReportedUntilClientsHaveHadTimeToReturn(t *testing.T) {
	withPort(t, func(t *testing.T, p *testPort) {
		expectBackedUp := func(when string, want bool) {
			t.Helper()
			synctest.Wait()
			if got := p.server.IsBackedUp(); got != want {
				t.Errorf("IsBackedUp() = %t %s, want %t", got, when, want)
			}
		}
		var clients []*clientConn
		for range minBacklog {
			clients = append(clients, p.connect("holder", &tls.Config{}))
		}
		expectBackedUp("with a short queue", false)
		clients = append(clients, p.connect("standby", &tls.Config{NextProtos: []string{wire.StandbyProtocol}}))
		expectBackedUp("with a long queue", true)
		for _, c := range clients {
			_ = c.Close()
		}
		time.Sleep(backlogMemory)
		expectBackedUp("soon after the queue has cleared", true)
		time.Sleep(signingTime)
		expectBackedUp("long after the queue has cleared", false)
	})
}

func TestClientCanResumeItsTLSSession(t *testing.T) {
	withPort(t, func(t *testing.T, p *testPort) {
		cache := tls.NewLRUClientSessionCache(1)
		for range 2 {
			p.connect("client", &tls.Config{ClientSessionCache: cache})
			time.Sleep(signingTime)
			p.expectResult("client", nil)
		}
		p.expectSigned("client")
	})
}

package coordinator

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"net"
	"testing"
	"time"

	"storj.io/drpc/drpcmigrate"
	"storj.io/drpc/drpcwire"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/testnet"
)

// TestClientPortSurvivesRandomBytes sends random bytes to the client port at every stage of the protocols.
func TestClientPortSurvivesRandomBytes(t *testing.T) {
	c := newTestCluster(t, 1, func(cfg *Config) { cfg.idleTimeout = 500 * time.Millisecond })
	good := connectClient(t, c.addressOf(0))
	rng := rand.New(rand.NewPCG(1, 2))
	junk := func(n int) []byte {
		b := make([]byte, n)
		for i := range b {
			b[i] = byte(rng.Uint32())
		}
		return b
	}
	hello, _ := (&api.ClientFrames{Requests: []*api.Request{{Id: 1, Op: &api.Request_Hello{Hello: &api.Hello{}}}}}).MarshalVT()
	for i := range 200 {
		raw, err := testnet.Dial(t, c.addressOf(0))
		if err != nil {
			t.Fatal(err)
		}
		var b bytes.Buffer
		switch i % 4 {
		case 0: // neither protocol
			b.Write(junk(1 + rng.IntN(300)))
		case 1: // the DRPC header, followed by bytes that are not a frame
			b.WriteString(drpcmigrate.DRPCHeader)
			b.Write(junk(1 + rng.IntN(300)))
		case 2: // a valid frame with an invalid stream message
			b.WriteString(drpcmigrate.DRPCHeader)
			frame := func(message uint64, kind drpcwire.Kind, data []byte) {
				b.Write(drpcwire.AppendFrame(nil, drpcwire.Frame{
					ID: drpcwire.ID{Stream: 1, Message: message}, Kind: kind, Data: data, Done: true,
				}))
			}
			frame(1, drpcwire.KindInvoke, []byte("/conch.v1.Conch/Stream"))
			if rng.IntN(2) == 0 {
				frame(2, drpcwire.KindMessage, hello)
			}
			frame(3, drpcwire.KindMessage, junk(1+rng.IntN(300)))
		case 3: // half a header
			b.WriteString(drpcmigrate.DRPCHeader[:1+rng.IntN(7)])
		}
		_, _ = raw.Write(b.Bytes()) // the server may have closed the connection already
		_ = raw.Close()
	}
	good.mustPut("k", "v")
	eventually(t, "the connections to be closed", func() bool { return c.nodes[0].listener.Stats().Connections == 1 })
}

// TestClientPortRecoversFromAcceptErrors checks that the port recovers after Accept has failed for a while.
func TestClientPortRecoversFromAcceptErrors(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		node := newMemNode(t, func(cfg *Config) { cfg.ClientListener = &failingListener{Listener: cfg.ClientListener, failures: 5} })
		node.connectClient().mustPut("k", "v")
		if n := node.listener.Stats().Failures; n != 5 {
			t.Errorf("the listener counts %d accept failures, want 5", n)
		}
	})
}

type failingListener struct {
	net.Listener
	failures int
}

func (l *failingListener) Accept() (net.Conn, error) {
	if l.failures > 0 {
		l.failures--
		return nil, errors.New("too many open files")
	}
	return l.Listener.Accept()
}

func TestConnectionAboveLimitIsClosed(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, func(cfg *Config) { cfg.MaxConnections = 2 })
		a := node.connectClient()
		b := node.connectClient()
		raw := node.dialRaw()
		_ = raw.SetReadDeadline(time.Now().Add(waitTimeout))
		n, err := raw.Read(make([]byte, 1))
		if n != 0 {
			t.Errorf("read %d bytes from the connection above the limit, want 0", n)
		}
		if err == nil || errors.Is(err, net.ErrClosed) {
			t.Errorf("reading from the connection above the limit got the error %v, want the server to close it", err)
		} else if ne := net.Error(nil); errors.As(err, &ne) && ne.Timeout() {
			t.Error("the server did not close the third connection, although the limit is 2")
		}
		_ = b.conn.Close()
		eventually(t, "the closed connection to free its slot", func() bool { return node.listener.Stats().Connections == 1 })
		node.connectClient().mustPut("k", "v")
		a.mustPut("k", "w")
	})
}

// TestConnectionsThatSendNoRequestAreEvictedAtConnectionLimit checks that connections that send no request do not lock clients out.
func TestConnectionsThatSendNoRequestAreEvictedAtConnectionLimit(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 1, func(cfg *Config) { cfg.MaxConnections, cfg.idleTimeout = 4, time.Hour })
		good := connectClient(t, c.addressOf(0))
		for i := range 12 {
			raw, err := testnet.Dial(t, c.addressOf(0))
			if err != nil {
				t.Fatal(err)
			}
			defer raw.Close()
			if i%3 > 0 { // some connections send only the protocol header, or a part of it
				_, _ = raw.Write([]byte(drpcmigrate.DRPCHeader[:i%3*4]))
			}
		}
		another := connectClient(t, c.addressOf(0))
		another.mustPut("k", "v")
		good.mustPut("k", "w")
		if n := c.nodes[0].listener.Stats().Limited; n < 9 {
			t.Errorf("the connection limit closed %d of 12 connections that sent no request, want at least 9", n)
		}
	})
}

package coordinator

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/testnet"
)

// echoFrontend is a frontend that responds to each HTTP/2 connection with the connection's first line.
type echoFrontend struct {
	local   *Local
	stopped chan struct{}
}

func (e *echoFrontend) open(l *Local) Frontend {
	e.local, e.stopped = l, make(chan struct{})
	return Frontend{
		Routes: map[string]http.Handler{
			"GET /front": http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "here") }),
		},
		Serve: func(l net.Listener) error {
			for {
				c, err := l.Accept()
				if err != nil {
					return err
				}
				line, err := bufio.NewReader(c).ReadString('\n')
				if err == nil {
					_, _ = io.WriteString(c, line)
				}
				_ = c.Close()
			}
		},
		Stop: func(context.Context) { close(e.stopped) },
	}
}

func newEchoFrontend(t *testing.T) (*echoFrontend, *testCluster) {
	t.Helper()
	e := &echoFrontend{}
	return e, newTestCluster(t, 1, func(cfg *Config) { cfg.Frontends = []func(*Local) Frontend{e.open} })
}

// TestClientPortRoutesConnectionsByProtocol checks that a connection is routed to the server for its protocol, however its first
// bytes are split.
func TestClientPortRoutesConnectionsByProtocol(t *testing.T) {
	e, c := newEchoFrontend(t)
	for first, want := range map[string]string{
		"PRI * HTTP/2.0\r\n":               "PRI * HTTP/2.0",
		"GET /front HTTP/1.0\r\n\r\n":      "HTTP/1.0 200 OK",
		"PROPFIND /front HTTP/1.0\r\n\r\n": "HTTP/1.0 405 Method Not Allowed",
		"P":                                "",
		"POST /conch.v1.Conch/Status HTTP/1.0\r\n\r\n": "HTTP/1.0 200 OK",
		"DRIVE /front HTTP/1.0\r\n\r\n":                "HTTP/1.0 405 Method Not Allowed",
	} {
		for _, at := range []int{0, 1, 2, min(9, len(first))} {
			conn, err := testnet.Dial(t, c.addressOf(0))
			if err != nil {
				t.Fatal(err)
			}
			_ = conn.SetDeadline(time.Now().Add(waitTimeout))
			for _, part := range []string{first[:min(at, len(first))], first[min(at, len(first)):]} {
				if _, err := io.WriteString(conn, part); err != nil {
					t.Fatal(err)
				}
			}
			if want == "" {
				_ = conn.(*net.TCPConn).CloseWrite()
			}
			line, _ := bufio.NewReader(conn).ReadString('\n')
			if strings.TrimSpace(line) != want {
				t.Errorf("the request %q, split at byte %d, got the response %q, want %q", first, at, line, want)
			}
			_ = conn.Close()
		}
	}
	connectClient(t, c.addressOf(0)).mustPut("k", "v")
	stopServer(t, c.nodes[0])
	select {
	case <-e.stopped:
	default:
		t.Error("the node stopped without calling the frontend's Stop, want it called")
	}
}

func TestStartFailsWithTwoFrontendsThatServeHTTP2(t *testing.T) {
	a, b := &echoFrontend{}, &echoFrontend{}
	s, err := Start(Config{
		Name:           "n1",
		DataDir:        t.TempDir(),
		InitialCluster: []Member{{Name: "n1", Peer: "127.0.0.1:7754"}},
		ListenClient:   "127.0.0.1:0",
		ListenPeer:     "127.0.0.1:0",
		Frontends:      []func(*Local) Frontend{a.open, b.open},
	})
	if err == nil {
		_ = s.Close()
		t.Fatal("Start with two frontends that serve HTTP/2 succeeded, want an error")
	}
	if !strings.Contains(err.Error(), "Fronts") {
		t.Errorf("Start with two frontends that serve HTTP/2 = %v, want an error that names Fronts", err)
	}
}

// TestInProcessClientIsServedLikeRemoteClient checks that an in-process client is served like a remote client, and that each sees
// the other's changes.
func TestInProcessClientIsServedLikeRemoteClient(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		e, c := newEchoFrontend(t)
		remote := connectClient(t, c.addressOf(0))
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		defer cancel()
		put := func(key, value string) uint64 {
			t.Helper()
			r, refused := e.local.Do(ctx, Caller{}, putRequest(key, value).GetTxn())
			if refused != nil {
				t.Fatalf("the in-process put failed: %v", refused)
			}
			return r.(*api.TxnResponse).GetRevision()
		}
		first := put("k", "0")
		at := e.local.NodeStatus()
		if at.Revision < first {
			t.Errorf("NodeStatus has revision %d, want at least %d", at.Revision, first)
		}
		if at.Node == 0 || at.Leader != at.Node {
			t.Errorf("NodeStatus has the node %d and the leader %d, want the same nonzero ID", at.Node, at.Leader)
		}
		if at.Term == 0 || at.Cluster == 0 {
			t.Errorf("NodeStatus has term %d and the cluster ID %d, want both to be nonzero", at.Term, at.Cluster)
		}
		if _, refused := e.local.Do(ctx, Caller{}, &api.RangeRequest{}); refused.GetCode() != api.Code_INVALID_ARGUMENT {
			t.Errorf("a range without a key got %v, want INVALID_ARGUMENT", refused)
		}
		// Open a stream with a watch from a past revision, a watch from a future revision, and a watch that is rejected.
		s := e.local.Stream(Caller{})
		defer s.Close()
		for id, w := range map[uint64]*api.WatchRequest{
			1: {Key: []byte("k"), FromRevision: first}, 2: {Key: []byte("k"), FromRevision: first + 2, ToCome: true},
			3: {Key: []byte("k"), FromRevision: first + 9},
		} {
			if err := s.Send(ctx, &api.Request{Id: id, Op: &api.Request_Watch{Watch: w}}); err != nil {
				t.Fatal(err)
			}
		}
		remote.mustPut("k", "1")
		last := remote.mustPut("k", "2")
		values, refused, confirmed := map[uint64]string{}, api.Code_OK, uint64(0)
		for confirmed < last {
			if refused != api.Code_OK && len(values[1]) == 3 {
				s.RequestProgress()
			}
			list, e := s.Receive(ctx)
			if e != nil {
				t.Fatalf("Receive on the in-process stream failed: %v", e)
			}
			for _, r := range list {
				for _, event := range r.GetWatch().GetEvents() {
					values[r.GetId()] += string(event.GetKv().GetValue())
				}
				switch r.GetId() {
				case 0:
					confirmed = r.GetWatch().GetRevision()
				case 3:
					refused = r.GetError().GetCode()
				}
			}
		}
		if values[1] != "012" {
			t.Errorf("the watch from a past revision delivered the values %q, want 012", values[1])
		}
		if values[2] != "2" {
			t.Errorf("the watch from a future revision delivered the values %q, want 2", values[2])
		}
		if refused != api.Code_FUTURE_REVISION {
			t.Errorf("a watch from a future revision that does not set the ToCome field got the code %v, want FUTURE_REVISION", refused)
		}
		// A stream ends with an error when the node stops.
		go func() { _ = c.nodes[0].Stop(ctx) }() // stopping the node is the last step of the test
		for {
			if _, e := s.Receive(ctx); e != nil {
				if e.GetCode() != api.Code_UNAVAILABLE {
					t.Errorf("the stream of a stopping node ended with %v, want UNAVAILABLE", e)
				}
				return
			}
		}
	})
}

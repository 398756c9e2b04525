//go:build unix

package e2e

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/tier"
)

// statusLog is an HTTP proxy in front of a node. It records the error statuses that reach the client.
type statusLog struct {
	undecided atomic.Int32 // error responses whose client may have gone

	mu       sync.Mutex
	requests []string // the URIs of all requests
	errors   []string
}

func (l *statusLog) newProxy(node string) http.Handler {
	return &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: node})
			l.mu.Lock()
			defer l.mu.Unlock()
			l.requests = append(l.requests, r.In.RequestURI)
		},
		ModifyResponse: l.recordResponse,
		ErrorHandler:   func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	}
}

func (l *statusLog) recordResponse(r *http.Response) error {
	if r.StatusCode < http.StatusBadRequest {
		return nil
	}
	l.undecided.Add(1)
	defer l.undecided.Add(-1)
	select {
	case <-r.Request.Context().Done(): // The client had closed this connection, but its next request was faster.
		return nil
	case <-time.After(500 * time.Millisecond):
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.errors = append(l.errors, fmt.Sprint(r.Request.Method, " ", r.Request.URL.RequestURI(), ": ", r.Status))
	return nil
}

// hasRequest reports whether the URI of a request contains a text.
func (l *statusLog) hasRequest(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(strings.Join(l.requests, "\n"), text)
}

// TestNormalCallsCauseNoHTTPErrorStatus runs locks, a term and a job through a proxy, because monitoring counts every status from 400
// as an error. The Go and Java clients use a stream that has no statuses, and must send no HTTP request at all.
func TestNormalCallsCauseNoHTTPErrorStatus(t *testing.T) {
	tier.Require(t, tier.CI, "runs the clients in other languages")
	t.Parallel()
	c := startCluster(t)
	suite, clients := &clientSuite{operator: dialCluster(t, c)}, filepath.Join(repository, "clients")
	for _, d := range availableDrivers(t, drivers, clients) {
		t.Run(d.client, func(t *testing.T) {
			t.Parallel()
			var log statusLog
			server := httptest.NewUnstartedServer(log.newProxy(c.Endpoints()[0]))
			server.Listener = &httpOnlyListener{Listener: server.Listener, node: c.Endpoints()[0]}
			server.Start()
			t.Cleanup(server.Close) // The driver is killed first.
			env := []string{"CONCH_TIMEOUT=1m"}
			p := startConnectedDrivers(t, []clientDriver{d}, clients, []string{server.Listener.Addr().String()}, env)[0]
			usesHTTP := d.client == "python" || d.client == "node"
			runNormalCalls(t, suite, p, func(poll string) bool { return !usesHTTP || log.hasRequest(poll) })
			waitFor(t, "the proxy to pass on all responses", func() bool { return log.undecided.Load() == 0 })
			log.mu.Lock()
			defer log.mu.Unlock()
			if len(log.errors) > 0 || (len(log.requests) > 0) != usesHTTP {
				t.Errorf("of %d HTTP requests, these have failed: %q; want no failure, and requests only from Python and Node",
					len(log.requests), log.errors)
			}
		})
	}
}

// runNormalCalls runs a short lock, a contended lock, a term and a job. isPolling reports whether a holder's long poll has begun.
func runNormalCalls(t *testing.T, s *clientSuite, p *driverProcess, isPolling func(uri string) bool) {
	send := func(claim, do, name string) {
		q := map[string]any{"do": do}
		if name != "" {
			q["name"], q["ttlMs"] = p.client+"-"+name, untimedTTL.Milliseconds()
		}
		if do == "once" {
			q["everyMs"] = (366 * 24 * time.Hour).Milliseconds()
		}
		must(t, p.sendRequest(claim, q))
	}
	expect := func(claim, want string) {
		t.Helper()
		if got, err := p.readResponse(claim); got != want {
			t.Fatalf("the response about %s is %q with error %v, want %q", claim, got, err, want)
		}
	}
	call := func(claim, do, name, want string) {
		t.Helper()
		send(claim, do, name)
		expect(claim, want)
	}
	for _, hold := range []struct{ do, name, path string }{{"lock", "long", "/locks/"}, {"elect", "term", "/elections/"}} {
		name := p.client + "-" + hold.name
		call("alone", hold.do, hold.name+"-alone", "granted")
		waitFor(t, "the only holder's long poll", func() bool { return isPolling(hold.path + name + "-alone?after=") })
		call("alone", "release", "", "released")

		call("first", hold.do, hold.name, "granted")
		send("second", hold.do, hold.name)
		waitFor(t, "a waiter, and the holder's long poll", func() bool {
			waiters, err := s.countWaiters(t.Context(), hold.do, name)
			return err == nil && waiters == 1 && isPolling(hold.path+name+"?after=")
		})
		call("first", "release", "", "released")
		expect("second", "granted")
		call("second", "release", "", "released")
	}
	call("short", "lock", "short", "granted")
	call("short", "release", "", "released")
	call("job", "once", "job", "ran")
	call("job", "once", "job", "skipped")
}

// httpOnlyListener accepts the connections that begin with an HTTP method. It relays the others to the node.
type httpOnlyListener struct {
	net.Listener
	node string
}

func (l *httpOnlyListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		peeked := &peekedConn{Conn: conn, reader: bufio.NewReader(conn)}
		start, _ := peeked.reader.Peek(4) // A connection that has ended is relayed, which ends it.
		if string(start) == "GET " || string(start) == "POST" {
			return peeked, nil
		}
		go l.relay(peeked) // The relay ends when the driver is killed.
	}
}

// relay copies in both directions until one side closes its connection.
func (l *httpOnlyListener) relay(client *peekedConn) {
	defer client.Close()
	node, err := net.Dial("tcp", l.node)
	if err != nil {
		return
	}
	var copying sync.WaitGroup
	defer copying.Wait()
	copying.Go(func() {
		defer node.Close()
		_, _ = io.Copy(node, client) // Any error ends the relay.
	})
	_, _ = io.Copy(client.Conn, node)
	client.Close()
}

// peekedConn is a connection whose first bytes have been looked at.
type peekedConn struct {
	net.Conn
	reader *bufio.Reader
}

func (c *peekedConn) Read(b []byte) (int, error) { return c.reader.Read(b) }

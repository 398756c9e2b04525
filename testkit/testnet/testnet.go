package testnet

import (
	"context"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/memnet"
	"github.com/conch-lock/conch/testkit/tier"
)

// These maps have the running test, a [testing.TB], as their key.
var (
	hosts       sync.Map // the *memnet.Host of each test in virtual time
	httpClients sync.Map // the *http.Client of each test that has called HTTPClient
)

// drainTime is how long goroutines may outlive a test. For example, the goroutine of a closed store ends after a second.
const drainTime = time.Minute

// Run runs f in virtual time, with an in-memory network whose only host is 127.0.0.1. In the suite real-time, Run just calls f.
// f must not call t.Run or t.Parallel.
func Run(t *testing.T, f func(*testing.T)) {
	t.Helper()
	if tier.Includes(tier.RealTime) {
		f(t)
		return
	}
	RunVirtual(t, f)
}

// RunVirtual is like [Run], but uses virtual time in every tier. It is for tests that depend on the exact order of delayed events.
func RunVirtual(t *testing.T, f func(*testing.T)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		hosts.Store(t, memnet.New(memnet.Config{}).BootHost("127.0.0.1"))
		t.Cleanup(func() {
			time.Sleep(drainTime)
			hosts.Delete(t)
		})
		f(t)
	})
}

// IsVirtual reports whether [Run] has given the test virtual time and an in-memory network.
func IsVirtual(t testing.TB) bool {
	_, ok := hosts.Load(t)
	return ok
}

// Listen opens a port on the test's network. The listener is closed when the test ends.
func Listen(t testing.TB, address string) net.Listener {
	t.Helper()
	listen := func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	if host, ok := hosts.Load(t); ok {
		listen = host.(*memnet.Host).Listen
	}
	l, err := listen(address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// Dialer returns the function that opens connections on the test's network.
func Dialer(t testing.TB) func(ctx context.Context, address string) (net.Conn, error) {
	if host, ok := hosts.Load(t); ok {
		return host.(*memnet.Host).Dial
	}
	return func(ctx context.Context, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
}

// Dial opens a connection on the test's network. The caller must close the connection.
func Dial(t testing.TB, address string) (net.Conn, error) {
	return Dialer(t)(context.Background(), address)
}

// HTTPTransport returns a new transport for the test's network. Its idle connections are closed when the test ends.
func HTTPTransport(t testing.TB) *http.Transport {
	dial := Dialer(t)
	transport := &http.Transport{
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) },
	}
	t.Cleanup(transport.CloseIdleConnections)
	return transport
}

// HTTPClient returns the test's replacement for [http.DefaultClient]. Tests share no connections.
func HTTPClient(t testing.TB) *http.Client {
	client, ok := httpClients.Load(t)
	if !ok {
		client, _ = httpClients.LoadOrStore(t, &http.Client{Transport: HTTPTransport(t)})
		t.Cleanup(func() { httpClients.Delete(t) })
	}
	return client.(*http.Client)
}

package coordinator

import (
	"context"
	"net"
	"net/http"
	"testing"
	"time"

	"storj.io/drpc/drpcconn"
	"storj.io/drpc/drpcmigrate"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/memdisk"
	"github.com/conch-lock/conch/testkit/memnet"
)

// memNodeAddress is the address that a memNode advertises. The address is never resolved, because clients connect through
// [memNode.dialRaw].
const memNodeAddress = "n1.test:7753"

// memNode is a single node whose disk and connections are in memory, so that the node also runs in virtual time.
//
// Use a memNode for what a script in testdata/streams cannot express: generated or large requests, the SDK, HTTP, or a
// configuration.
type memNode struct {
	*Server
	t          *testing.T
	host       *memnet.Host // the host of the node and its clients
	httpClient *http.Client
}

// newMemNode returns a node that has applied its initial settings. change, if not nil, adjusts the configuration.
func newMemNode(t *testing.T, change func(*Config)) *memNode {
	t.Helper()
	checkGoroutines(t)
	// With a small window, a client that does not read soon blocks the node's writes.
	n := &memNode{t: t, host: memnet.New(memnet.Config{WindowBytes: 64 << 10}).BootHost("n1.test")}
	clients, peers := mustValue(n.host.Listen(memNodeAddress)), mustValue(n.host.Listen("n1.test:7754"))
	cfg := Config{
		Name: "n1", InitialCluster: []Member{{Name: "n1", Peer: peers.Addr().String()}}, DataDir: "/data", FS: memdisk.New(),
		AdvertiseClient: memNodeAddress, ClientListener: clients, PeerListener: peers, Version: "test", Log: testLog{t},
	}
	cfg.Tuning.SegmentBytes = 1 << 20
	if change != nil {
		change(&cfg)
	}
	var err error
	n.Server, err = Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	n.httpClient = &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return n.host.Dial(ctx, memNodeAddress) },
	}}
	t.Cleanup(func() {
		n.httpClient.CloseIdleConnections()
		_ = n.Close()
	})
	waitReady(t, n.Server)

	eventually(t, "the initial settings", func() (reached bool) {
		n.runOnLoop(func() {
			n.defaultCell.tick() // proposes the settings without waiting for the ticker
			reached = n.defaultCell.cell.Machine().Configured()
		})
		return reached
	})
	return n
}

// runOnLoop runs f on the event loop, and waits until f returns.
func (n *memNode) runOnLoop(f func()) {
	n.t.Helper()
	if !n.defaultCell.loop.Do(n.t.Context(), f) {
		n.t.Fatal("the node's event loop has ended, want it to be running")
	}
}

// dialRaw opens a connection that is closed when the test ends.
func (n *memNode) dialRaw() net.Conn {
	n.t.Helper()
	conn, err := n.host.Dial(n.t.Context(), memNodeAddress)
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (n *memNode) dialDRPC() *drpcconn.Conn {
	n.t.Helper()
	conn := drpcconn.New(drpcmigrate.NewHeaderConn(n.dialRaw(), drpcmigrate.DRPCHeader))
	n.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// connectClient opens a stream and sends the hello.
func (n *memNode) connectClient() *testClient {
	n.t.Helper()
	return sendHello(n.t, n.dialDRPC())
}

func (n *memNode) dialSDK() *sdk.Client {
	n.t.Helper()
	c, err := sdk.Dial(n.t.Context(), sdk.Config{
		Endpoints: []string{memNodeAddress}, Dial: n.host.Dial,
		SilenceTimeout: time.Hour, // A busy machine must not look like a node that hangs.
	})
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { _ = c.Close() })
	return c
}

// newSession opens a session with a new SDK client.
func (n *memNode) newSession() *sdk.Session {
	n.t.Helper()
	s, err := n.dialSDK().NewSession(n.t.Context())
	if err != nil {
		n.t.Fatal(err)
	}
	return s
}

// httpGet returns the status and the body of a GET request.
func (n *memNode) httpGet(path string) (int, string) {
	n.t.Helper()
	return httpGetWith(n.t, n.httpClient, "http://"+memNodeAddress+path)
}

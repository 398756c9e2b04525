package coordinator

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	"storj.io/drpc/drpcconn"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/testnet"
)

// dialWebSocket opens a DRPC connection inside a WebSocket, which fails if the node sends a frame above its limit.
func dialWebSocket(t *testing.T, client *http.Client, base string, header http.Header) *drpcconn.Conn {
	t.Helper()
	socket, _, err := websocket.Dial(t.Context(), base+"/stream", &websocket.DialOptions{HTTPClient: client, HTTPHeader: header})
	if err != nil {
		t.Fatalf("open a WebSocket: %v", err)
	}
	messages := websocket.NetConn(context.Background(), socket, websocket.MessageBinary)
	socket.SetReadLimit(maxWebSocketFrameBytes)
	conn := drpcconn.New(messages)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// connectWebSocket uses a host name that the node does not know, as a proxy does.
func (n *memNode) connectWebSocket() *testClient {
	n.t.Helper()
	return sendHello(n.t, dialWebSocket(n.t, n.httpClient, "ws://upstream", nil))
}

func TestStreamInWebSocketCarriesEventsAndLargeValues(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		holder, waiter := node.connectClient(), node.connectWebSocket()
		first, second := holder.openSession(time.Minute), waiter.openSession(time.Minute)
		grant := holder.mustAcquire(first, 1, "x")
		waiter.callAcquire(acquireRequest(second, 1, "x"))
		holder.callRelease(first, 2, "x", grant.GetToken())
		if token := waiter.claimEvent(second, 1).GetGranted().GetToken(); token <= grant.GetToken() {
			t.Errorf("the waiter was granted the token %d, want a token above %d", token, grant.GetToken())
		}

		value := strings.Repeat("0123456789", 100_000)
		waiter.mustPut("k", value)
		kvs := waiter.mustCall(&api.Request{Op: &api.Request_Range{Range: &api.RangeRequest{Key: []byte("k")}}}).GetRange().GetKvs()
		if len(kvs) != 1 || string(kvs[0].GetValue()) != value {
			t.Errorf("reading the key returned %d values or another value, want the %d bytes that were written", len(kvs), len(value))
		}
	})
}

func TestStreamInWebSocketWorksWithTLSAndEndsWithReasonWhenNodeStops(t *testing.T) {
	cert, pool := newTestCertificate(t)
	c := newTestCluster(t, 1, func(cfg *Config) { cfg.ClientTLS = staticTLS(&tls.Config{Certificates: []tls.Certificate{cert}}) })
	waitStartup(t, c.nodes[0])
	secure := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool}}}
	client := sendHello(t, dialWebSocket(t, secure, "wss://"+c.addressOf(0), nil))
	client.mustPut("k", "v")
	stopServer(t, c.nodes[0])
	last := client.awaitEvent("the reason", func(r *api.Response) bool { return r.GetError() != nil })
	if code := last.GetError().GetCode(); code != api.Code_UNAVAILABLE {
		t.Errorf("the stream ended with the code %v, want UNAVAILABLE", code)
	}
}

func TestStreamInWebSocketChecksCredentialOfHello(t *testing.T) {
	c := newTestCluster(t, 1, nil)
	atNewestLevel(t, c.nodes[0])
	changePermissions(t, c.nodes[0], credentialChange("root"), grantChange("root", "admin"), modeChange(api.RightsMode_RIGHTS_ON))
	greet := func(identity string) *api.Error {
		conn := dialWebSocket(t, testnet.HTTPClient(t), "ws://"+c.addressOf(0), nil)
		stream := mustValue(api.NewDRPCConchClient(conn).Stream(t.Context()))
		hello := &api.Request{Id: 1, Op: &api.Request_Hello{Hello: &api.Hello{Credential: tokenOf(identity).Reveal()}}}
		if err := stream.Send(&api.ClientFrames{Requests: []*api.Request{hello}}); err != nil {
			t.Fatal(err)
		}
		return mustValue(stream.Recv()).GetResponses()[0].GetError()
	}
	if e := greet("root"); e != nil {
		t.Errorf("a hello with a valid token got the error {%v}, want no error", e)
	}
	checkRejection(t, "a hello with an unknown token", greet("nobody"), api.Code_UNAUTHENTICATED, "is invalid")
}

func TestStreamInWebSocketHasLimitsOfPlainStream(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		idle := node.connectWebSocket()
		large := node.connectWebSocket()
		large.mustPut("k", "v")
		_, _ = large.trySendRequest(putRequest("k", strings.Repeat("x", maxMessageBytes))) // The node may close first.
		_ = large.awaitStreamEnd()
		eventually(t, "the closed connection to free its slot", func() bool { return node.listener.Stats().Connections == 1 })
		eventually(t, "the other connection to count as idle", func() bool { return node.listener.IdleConnections() == 1 })
		node.listener.EvictIdle(0)
		_ = idle.awaitStreamEnd()
	})
}

func TestUpgradeIsRejectedForBrowsersAndWithoutUpgradeHeaders(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, func(cfg *Config) { cfg.AllowOrigins = []string{"https://app.example"} })
		for _, row := range []struct {
			what, header, value string
			status              int
			says                string
		}{
			{"a client library", "User-Agent", "test", http.StatusSwitchingProtocols, ""},
			{"a page of another site", "Origin", "https://elsewhere.example", http.StatusForbidden, "browser request rejected"},
			{"a page of an allowed site", "Origin", "https://app.example", http.StatusForbidden, "browser request rejected"},
			{"a page of the node", "Origin", "http://" + memNodeAddress, http.StatusForbidden, "browser request rejected"},
			{"a proxy that drops Upgrade", "Upgrade", "", http.StatusUpgradeRequired, "a proxy must pass on"},
			{"a proxy that drops Connection", "Connection", "close", http.StatusUpgradeRequired, "Connection"},
		} {
			r := mustValue(http.NewRequest(http.MethodGet, "http://"+memNodeAddress+"/stream", nil))
			r.Header = http.Header{
				"Upgrade": {"websocket"}, "Connection": {"Upgrade"},
				"Sec-Websocket-Version": {"13"}, "Sec-Websocket-Key": {"AAAAAAAAAAAAAAAAAAAAAA=="},
			}
			r.Header.Set(row.header, row.value)
			response := mustValue(node.httpClient.Do(r))
			var body []byte
			if response.StatusCode != http.StatusSwitchingProtocols {
				body = mustValue(io.ReadAll(response.Body))
			}
			_ = response.Body.Close()
			if response.StatusCode != row.status || !bytes.Contains(body, []byte(row.says)) {
				t.Errorf("%s got %s %q, want status %d with %q", row.what, response.Status, body, row.status, row.says)
			}
		}
	})
}

func TestStreamInWebSocketBehindProxyCannotCreateFirstAdministrator(t *testing.T) {
	c := newTestCluster(t, 1, nil)
	atNewestLevel(t, c.nodes[0])
	local := &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return DialSocket(ctx, c.nodes[0].cfg.DataDir)
		},
	}}
	create := func(header http.Header) *api.Error {
		grant := &api.RightsItem{Item: &api.RightsItem_Grant{Grant: &api.RightsGrant{Identity: "cert/first", Role: "admin"}}}
		return sendHello(t, dialWebSocket(t, local, "ws://node", header)).callAndWait(&api.Request{Op: &api.Request_ChangeRights{
			ChangeRights: &api.ChangeRightsRequest{Changes: []*api.RightsChange{{Item: grant}}},
		}}).GetError()
	}
	checkRejection(t, "a request through a proxy", create(http.Header{"Via": {"1.1 proxy"}}), api.Code_PERMISSION_DENIED, "proxy")
	if e := create(nil); e != nil {
		t.Errorf("a direct request got the error {%v}, want no error", e)
	}
}

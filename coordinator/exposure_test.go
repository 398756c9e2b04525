package coordinator

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/testkit/testnet"
)

// httpCaller sends HTTP requests to one node, each on a new connection.
type httpCaller struct {
	t      *testing.T
	dial   func(ctx context.Context) (net.Conn, error)
	header http.Header
}

func overPort(t *testing.T, s *Server) httpCaller {
	return httpCaller{t: t, dial: func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", s.ClientAddress())
	}}
}

func overSocket(t *testing.T, s *Server) httpCaller {
	return httpCaller{t: t, dial: func(ctx context.Context) (net.Conn, error) { return DialSocket(ctx, s.cfg.DataDir) }}
}

func (c httpCaller) viaProxy() httpCaller {
	c.header = http.Header{"X-Forwarded-For": {"192.0.2.2"}}
	return c
}

// send sends a request such as "GET /readyz". The caller must close the body of the response.
func (c httpCaller) send(route, body string) *http.Response {
	c.t.Helper()
	method, path, _ := strings.Cut(route, " ")
	r, err := http.NewRequestWithContext(c.t.Context(), method, "http://127.0.0.1"+path, strings.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	if c.header != nil {
		r.Header = c.header.Clone()
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return c.dial(ctx) }
	response, err := (&http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: waitTimeout}).Do(r)
	if err != nil {
		c.t.Fatal(err)
	}
	return response
}

func (c httpCaller) expect(route, body string, status int, text string) {
	c.t.Helper()
	response := c.send(route, body)
	defer response.Body.Close()
	got, err := io.ReadAll(response.Body)
	if err != nil {
		c.t.Errorf("cannot read the response to %s: %v", route, err)
	}
	if response.StatusCode != status || !strings.Contains(string(got), text) {
		c.t.Errorf("%s returned %d %.300q, want %d with %q", route, response.StatusCode, got, status, text)
	}
}

// fetch sends an empty request, and decodes the response into result.
func (c httpCaller) fetch(route string, result proto.Message) {
	c.t.Helper()
	response := c.send(route, "")
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err := errors.Join(err, protojson.Unmarshal(text, result)); err != nil {
		c.t.Fatalf("%s returned %q: %v", route, text, err)
	}
}

const (
	changeRights = "POST /conch.v1.Conch/ChangeRights"
	whoAmI       = "POST /conch.v1.Conch/WhoAmI"
	enableAuth   = `{"changes":[{"item":{"grant":{"identity":"cert/first","role":"admin"}}},` +
		`{"item":{"grant":{"identity":"admin","role":"admin"}}},{"item":{"grant":{"identity":"anonymous","role":"reader"}}},` +
		`{"item":{"mode":"RIGHTS_ON"}}]}`
	disableAuth  = `{"changes":[{"item":{"mode":"RIGHTS_OFF"}}]}`
	dryRunAuth   = `{"changes":[{"item":{"mode":"RIGHTS_TRIAL"}}]}`
	bothRemedies = "auth enable on a node's machine, or start the nodes with --insecure"
)

// newGatedCluster starts n nodes, of which the first has [ExposureOwnMachine] and the returned client port.
func newGatedCluster(t *testing.T, n int) (*testCluster, *testnet.RemoteListener) {
	port := &testnet.RemoteListener{Listener: testnet.Listen(t, "127.0.0.1:0")}
	c := newTestCluster(t, n, func(cfg *Config) {
		if cfg.Name == "n1" {
			cfg.ClientListener, cfg.Exposure, cfg.Reachable = port, ExposureOwnMachine, true
		}
	})
	waitStartup(t, c.nodes[0])
	return c, port
}

func TestOpenCellServesOnlyItsOwnMachine(t *testing.T) {
	c, port := newGatedCluster(t, 1)
	s := c.nodes[0]
	tcp, socket := overPort(t, s), overSocket(t, s)
	atNewestLevel(t, s)
	socket.expect("POST /conch.v1.Conch/ChangeCell", `{"change":"CREATE_CELL","name":"billing"}`, http.StatusOK, "")
	eventually(t, "the cell to serve", func() bool {
		billing := s.cells.lookup("billing")
		return billing != nil && billing.nodeState().Healthy()
	})
	routes := []string{
		"GET /", "GET /metrics", "POST /snapshot", "POST /conch.v1.Conch/Status", "POST /text/conch.v1.Conch/Status", whoAmI,
		"GET /cells/billing/", "POST /cells/billing/conch.v1.Conch/Status", "POST /snapshot?cell=billing&platform",
	}
	for _, route := range routes {
		tcp.expect(route, "", http.StatusOK, "")
		socket.expect(route, "", http.StatusOK, "")
		tcp.viaProxy().expect(route, "", http.StatusServiceUnavailable, bothRemedies)
		socket.viaProxy().expect(route, "", http.StatusServiceUnavailable, bothRemedies)
	}
	port.Remote.Store(true)
	routes = append(routes, "PUT /snapshot", "POST /page/stream", "POST /page/account", "GET /readyz", "GET /readyz?cell=billing")
	for _, route := range routes {
		tcp.expect(route, "", http.StatusServiceUnavailable, bothRemedies)
	}
	tcp.expect("GET /healthz", "", http.StatusOK, "ok")
	socket.expect("POST /conch.v1.Conch/Status", `{"look":true}`, http.StatusOK, bothRemedies)
	stream, err := api.NewDRPCConchClient(dialDRPC(t, s.ClientAddress())).Stream(t.Context())
	if err == nil {
		err = stream.Send(&api.ClientFrames{Requests: []*api.Request{{Id: 1, Op: &api.Request_Hello{Hello: &api.Hello{}}}}})
	}
	if err != nil {
		t.Fatal(err)
	}
	frame, err := stream.Recv()
	if err != nil {
		t.Fatal(err)
	}
	checkRetryableRejection(t, "a hello from another machine", frame.GetResponses()[0].GetError(), api.Code_UNAVAILABLE)

	socket.expect(changeRights, enableAuth, http.StatusOK, "")
	tcp.expect(whoAmI, "", http.StatusOK, rbac.Anonymous)
	tcp.expect("POST /cells/billing/conch.v1.Conch/Status", "", http.StatusServiceUnavailable, "conch --cell billing auth enable")
	tcp.expect("GET /readyz", "", http.StatusServiceUnavailable, "cell billing")
	socket.expect("POST /cells/billing/conch.v1.Conch/ChangeRights", enableAuth, http.StatusOK, "")
	tcp.expect("GET /readyz", "", http.StatusOK, "ok")
	socket.expect(changeRights, disableAuth, http.StatusBadRequest, "--insecure")
	socket.expect(changeRights, dryRunAuth, http.StatusBadRequest, "--insecure")
}

func TestNodeOnLoopbackServesItsProxy(t *testing.T) {
	s := newTestCluster(t, 1, func(cfg *Config) { cfg.Exposure = ExposureOwnMachine }).nodes[0]
	waitStartup(t, s)
	overPort(t, s).viaProxy().expect(whoAmI, "", http.StatusOK, rbac.Anonymous)
	overPort(t, s).expect("GET /readyz", "", http.StatusOK, "ok")
}

func TestOpenConnectionsEndWhenAnotherNodeDisablesAuthentication(t *testing.T) {
	c, port := newGatedCluster(t, 2)
	gated, admin := c.nodes[0], overSocket(t, c.nodes[1])
	atNewestLevel(t, c.nodes[1])
	admin.expect(changeRights, enableAuth, http.StatusOK, "")
	eventually(t, "the gated node to be ready", func() bool { return gated.CheckReady(t.Context()) == nil })
	port.Remote.Store(true)
	client := connectClient(t, gated.ClientAddress())
	tab := overPort(t, gated).send("POST /page/stream", `{"view":"overview"}`)
	defer tab.Body.Close()
	if tab.StatusCode != http.StatusOK {
		t.Fatalf("the web UI's stream has the status %d, want 200", tab.StatusCode)
	}

	admin.expect(changeRights, disableAuth, http.StatusOK, "")
	if err := client.awaitStreamEnd(); !strings.Contains(err.Error(), bothRemedies) {
		t.Errorf("the stream ended with %q, want %q", err, bothRemedies)
	}
	if _, err := io.Copy(io.Discard, tab.Body); err != nil {
		t.Errorf("reading the web UI's stream failed with %v, want the node to end it", err)
	}
}

// The node first runs open, like the cluster of a restored backup.
func TestClusterSecretEnablesAuthenticationInEveryCell(t *testing.T) {
	exposure := ExposureOpen
	c := newTestCluster(t, 1, func(cfg *Config) { cfg.Exposure = exposure })
	createCells(t, c.nodes[0], "billing")
	if e := putInCell(t, c.nodes[0], "billing"); e != nil {
		t.Fatalf("a write in the open cell failed: %v", e)
	}
	c.killNode(0)
	exposure = ExposureSocket
	s := c.startNode(0, nil)
	tcp, socket := overPort(t, s), overSocket(t, s)
	for _, cell := range []string{DefaultCell, "billing"} {
		eventually(t, "authentication in the cell "+cell, func() bool {
			server := s.cells.lookup(cell)
			return server != nil && server.auth.Table().Mode().Enforced()
		})
		prefix := "POST /cells/" + cell + "/conch.v1.Conch/"
		tcp.expect(prefix+"Range", `{"key":"aw=="}`, http.StatusForbidden, "anonymous may not")
		socket.viaProxy().expect(prefix+"Range", `{"key":"aw=="}`, http.StatusForbidden, "anonymous may not")
		socket.expect(prefix+"Range", `{"key":"aw=="}`, http.StatusOK, "")
	}
}

func TestSocketClientIsTheAdministrator(t *testing.T) {
	s := newTestCluster(t, 1, nil).nodes[0]
	atNewestLevel(t, s)
	socket := overSocket(t, s)
	socket.expect(changeRights, enableAuth, http.StatusOK, "")
	socket.expect(changeRights, `{"changes":[{"item":{"role":{"name":"deploys"}}}]}`, http.StatusOK, "")
	who, audit := &api.WhoAmIResponse{}, &api.AuditResponse{}
	socket.fetch(whoAmI, who)
	if who.GetIdentity() != rbac.Administrator || who.GetExpiresInMs() != 0 {
		t.Errorf("the socket's client is {%v}, want admin without an expiry", who)
	}
	socket.fetch("POST /conch.v1.Conch/Audit", audit)
	if !slices.ContainsFunc(audit.GetEvents(), func(e *api.AuditEvent) bool {
		return e.GetName() == "role deploys" && e.GetIdentity() == rbac.Administrator && strings.Contains(e.GetAddress(), "socket")
	}) {
		t.Errorf("the audit log is {%v}, want the new role with the identity admin and the socket", audit)
	}

	socket.expect(changeRights, `{"changes":[{"item":{"identity":{"name":"admin","blocked":true}}}]}`, http.StatusOK, "")
	socket.expect(whoAmI, "", http.StatusOK, rbac.Anonymous)
}

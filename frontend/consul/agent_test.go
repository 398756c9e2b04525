package consul

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/testkit/inproc"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/testnet"
)

func TestAgentNameIsDerivedFromClientAddress(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		nodes := inproc.Cluster(t, inproc.Configs(t, 2, Frontend("default")))
		name := func(node int, remote, local, header, value string) string {
			ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP(local), Port: 7654})
			r := httptest.NewRequestWithContext(ctx, "GET", "/v1/agent/self", nil)
			r.RemoteAddr, r.Header[header] = remote, []string{value}
			return (&httpCall{Local: nodes[node].Local, request: r}).identifyMachine().name
		}
		for _, x := range []struct{ remote, header, value, want string }{
			{"192.0.2.7:1000", "", "", "ip-192-0-2-7"},
			{"[::ffff:192.0.2.7]:1001", "", "", "ip-192-0-2-7"},
			{"[2001:db8::1]:1000", "", "", "ip-2001-db8--1"},
			{"192.0.2.1:1000", "X-Forwarded-For", "192.0.2.8, 192.0.2.2", "ip-192-0-2-8"},
			{"192.0.2.1:1000", "Forwarded", `proto=http; For="[2001:db8::2]:4711", for=192.0.2.2`, "ip-2001-db8--2"},
			{"192.0.2.7:1000", "X-Forwarded-For", "unknown", "ip-192-0-2-7"},
		} {
			for node := range nodes {
				if got := name(node, x.remote, "192.0.2.100", x.header, x.value); got != x.want {
					t.Errorf("the machine name for %s with header %q = %q is %s, want %s", x.remote, x.header, x.value, got, x.want)
				}
			}
		}
		if a, b := name(0, "127.0.0.1:1000", "127.0.0.1", "", ""), name(1, "127.0.0.1:1000", "127.0.0.1", "", ""); a == b {
			t.Errorf("the local clients of two nodes are both named %s, want different names", a)
		}
	})
}

// TestAgentAdvertisesPeerHostInsteadOfLoopback checks that Vault on the machine of a node does not advertise a loopback address to
// other machines.
func TestAgentAdvertisesPeerHostInsteadOfLoopback(t *testing.T) {
	for _, x := range []struct{ client, peer, want string }{
		{"127.0.0.1", "192.0.2.2:7754", "192.0.2.2"},
		{"::1", "n2.example:7754", "n2.example"},
		{"127.0.0.2", "127.0.0.1:7754", "127.0.0.2"},
		{"127.0.0.1", "", "127.0.0.1"},
		{"192.0.2.7", "192.0.2.2:7754", "192.0.2.7"},
	} {
		status := &api.StatusResponse{
			Node:  "n2",
			Nodes: []*api.NodeStatus{{Name: "n1", Peer: "192.0.2.1:7754"}, {Name: "n2", Peer: x.peer}},
		}
		if got := reachableAddress(parseIP(x.client), status); got != x.want {
			t.Errorf("reachableAddress for client %s and peer address %q = %s, want %s", x.client, x.peer, got, x.want)
		}
	}
}

func TestOpenStackToozCanRegisterNodeAndCreateSession(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		_, c := startNode(t)
		self, _ := c.sendRequest("GET agent/self", "")
		_, rest, _ := strings.Cut(self, `"Member":{"Addr":"127.0.0.1","Name":"`)
		name, _, _ := strings.Cut(rest, `"`)
		c.expectResponse("PUT catalog/register", `{"node":"`+name+`","address":"127.0.0.1"}`, "200 true")
		c.expectResponse("PUT catalog/register", `{"Node":"n","Service":{"Service":"web"}}`, "501 registering a service")
		c.expectResponse("PUT catalog/register", `{}`, "400 Must provide node")
		s := c.createSession(`{"ttl":"15s"}`)
		c.expectResponse("GET session/info/"+s, "", `"Node":"`+name+`"`)
		c.expectResponse("GET session/node/"+name, "", s)
		c.expectResponse("GET session/node/other", "", "200 []")
	})
}

// logBuffer collects the log of a node.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) contains(text string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Contains(b.text.String(), text)
}

func TestCreatingSessionWithoutTTLLogsWarning(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		var log logBuffer
		c := startNodeWith(t, Config{AllowNoTTL: true}, func(cfg *coordinator.Config) { cfg.Log = &log })
		c.createSession(`{"Name":"timed","TTL":"10s"}`)
		c.createSession(`{"Name":"forever"}`)
		poll.Eventually(t, "the warning about the session without a TTL", func() bool {
			return log.contains(`"name":"forever"`) && log.contains("--consul-require-ttl")
		})
	})
}

func TestSessionsWithoutTTLAreRejectedByDefault(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		c := startNodeWith(t, Config{}, func(*coordinator.Config) {})
		for _, body := range []string{"", "{}", `{"TTL":""}`, `{"TTL":"0s"}`} {
			c.expectResponse("PUT session/create", body, "400 the session has no TTL")
		}
		c.createSession(`{"TTL":"10s"}`)
	})
}

func TestUnknownHostHeaderIsForbiddenOnlyWithoutConsulToken(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n, _ := startNode(t)
		for token, want := range map[string]int{"": http.StatusForbidden, "any": http.StatusNotFound} {
			q, _ := http.NewRequestWithContext(t.Context(), "GET", "http://"+n.ClientAddress()+"/v1/kv/k", nil)
			q.Host = "consul.example"
			q.Header.Set("X-Consul-Token", token)
			r, err := testnet.HTTPClient(t).Do(q)
			if err != nil {
				t.Fatal(err)
			}
			_ = r.Body.Close()
			if r.StatusCode != want {
				t.Errorf("a request with an unknown Host and the token %q returned %s, want %d", token, r.Status, want)
			}
		}
	})
}

//go:build linux

package e2e

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
	"github.com/conch-lock/conch/testkit/wan"
)

// worstLink is the worst link that Conch supports with default settings.
var worstLink = wan.Link{Latency: 75 * time.Millisecond, BitsPerSecond: 10e6, Loss: 0.001}

// networkFault is a row of TestHoldersKeepLocksDuringNetworkFaults. The first node leads, and the clients run in the last node's zone.
type networkFault struct {
	name    string
	zones   string // one letter for each voter
	order   []int  // the indexes of the nodes, as the clients list them
	holders int    // processes of each client, whose keep-alives are spread over their interval
	inject  func(*distantCluster)
}

var networkFaults = []networkFault{
	{"site loss with three voters", "abc", []int{2, 0, 1}, 4, (*distantCluster).silenceLeaderZone},
	{"site loss with five voters", "aabbc", []int{4, 0, 1, 2, 3}, 4, (*distantCluster).silenceLeaderZone},
	{"own large write", "abc", []int{2, 0, 1}, 1, (*distantCluster).writeAsEachHolder},
	{"own large write to a distant node", "abc", []int{1, 0, 2}, 1, (*distantCluster).writeAsEachHolder},
	{"own slow upload to the leader", "abc", []int{0, 1, 2}, 1, (*distantCluster).uploadSlowlyToLeader},
	{"large writes of others", "abc", []int{2, 0, 1}, 2, (*distantCluster).writeAtEachNode},
	{"large writes through a frontend", "abc", []int{2, 0, 1}, 2, (*distantCluster).writeThroughEachEtcdFrontend},
	{"stalled connection to the nearest node", "abc", []int{2, 0, 1}, 2, func(c *distantCluster) { c.stallClientsOf(2) }},
	{"stalled connection to the leader", "abc", []int{0, 1, 2}, 2, func(c *distantCluster) { c.stallClientsOf(0) }},
}

// TestHoldersKeepLocksDuringNetworkFaults checks that no holder with default settings loses its lock while it can reach a quorum. Every
// row has TLS, the worst supported links between its zones, and holders of all clients and of conch lock.
func TestHoldersKeepLocksDuringNetworkFaults(t *testing.T) {
	tier.Require(t, tier.Failover, "waits for a TTL after each fault")
	testenv.RequireIdle(t, "the emulated links slow down if this process lacks CPU time")
	wan.Require(t)
	slots := make(chan struct{}, 3) // The rows mostly wait, but this process forwards their packets, and must keep time.
	for _, fault := range networkFaults {
		t.Run(fault.name, func(t *testing.T) {
			t.Parallel()
			slots <- struct{}{}
			t.Cleanup(func() { <-slots })
			c := startDistantCluster(t, fault)
			c.startHolders()
			c.retryUntilAccepted("leader transfer n1")
			fault.inject(c)
			<-time.After(sdk.DefaultTTL) // A holder that has not renewed its session has lost it by now.
			c.checkHolders()
		})
	}
}

// distantCluster has a site for each node, and one more site for the clients.
type distantCluster struct {
	*siteCluster
	fault      networkFault
	clientSite int
	endpoints  []string // in the clients' order
	holders    []*driverProcess
}

func startDistantCluster(t *testing.T, fault networkFault) *distantCluster {
	voters := len(fault.zones)
	network := wan.NewForTest(t, wan.Config{Sites: voters + 1, CongestionControl: "cubic"})
	cfg := cluster.Config{Binary: binary, Dir: t.TempDir(), Nodes: voters}
	for site := range voters {
		cfg.Hosts = append(cfg.Hosts, cluster.Host{Address: network.Address(site), Enter: network.Enter(site)})
	}
	zones := fault.zones + fault.zones[voters-1:]
	for a := range zones {
		for b := range a {
			if zones[a] != zones[b] {
				network.SetLink(a, b, worstLink)
			}
		}
	}
	nodes, err := cluster.New(cfg)
	must(t, err)
	closeAtCleanup(t, nodes)
	env := []string{"CONCH_ENDPOINTS=" + strings.Join(nodes.Endpoints(), ",")}
	sites := &siteCluster{&multiCellCluster{Cluster: nodes, t: t, dir: t.TempDir(), env: env}, network}
	c := &distantCluster{siteCluster: sites, fault: fault, clientSite: voters}
	for _, i := range fault.order {
		n := nodes.Nodes()[i]
		n.Env = append(n.Env, "CONCH_ZONE="+zones[i:i+1])
		c.endpoints = append(c.endpoints, n.Endpoint)
	}
	c.enableTLS()
	c.startNodes(c.Nodes()...)
	c.retryUntilAccepted("status --check")
	c.retryUntilAccepted("leader transfer n1")
	return c
}

func (c *distantCluster) caFile() string { return filepath.Join(c.dir, "certs", "nodes-ca.pem") }

// atClientSite returns a command line that runs a client.
func (c *distantCluster) atClientSite(command ...string) []string {
	return slices.Concat(c.network.Enter(c.clientSite), []string{"env", "CONCH_CACERT=" + c.caFile()}, command)
}

// lockCommandDriver makes conch lock respond like a driver to the requests get, lock and release, in this order.
const lockCommandDriver = `read -r get; echo "call none"; read -r lock
"$CONCH" lock "conch/$$" -- sh -c 'echo "call granted $CONCH_TOKEN"; read -r release' && echo "call released"`

const lockCommandClient = "conch lock"

func (c *distantCluster) startHolders() {
	kinds := []clientDriver{{client: lockCommandClient, command: []string{"sh", "-c", lockCommandDriver}}}
	for _, d := range drivers {
		if d.isInstalled(c.t) && (d.client != "java" || includesJava(c.t)) {
			kinds = append(kinds, d)
		}
	}
	for range c.fault.holders {
		for _, d := range kinds {
			p := startDriverProcess(c.t, c.endpoints, filepath.Join(repository, "clients"), d.client, c.atClientSite(d.command...), d.env)
			c.t.Cleanup(func() { _ = p.in.(io.Closer).Close() }) // The command of conch lock would keep the output open.
			must(c.t, p.sendRequest("call", map[string]any{"do": "get", "key": "first"}))
			c.holders = append(c.holders, p)
		}
		for _, p := range c.holders[len(c.holders)-len(kinds):] {
			_, err := p.readResponse("call") // The runtime has loaded.
			must(c.t, err)
		}
	}
	for i, p := range c.holders {
		must(c.t, p.sendRequest("call", map[string]any{"do": "lock", "name": fmt.Sprint("held/", i)}))
		<-time.After(sdk.DefaultTTL / 3 / time.Duration(len(c.holders)))
	}
	for _, p := range c.holders {
		c.checkResponse(p, "lock", "granted")
	}
	if c.t.Failed() {
		c.t.FailNow()
	}
}

func (c *distantCluster) checkResponse(p *driverProcess, request, want string) {
	c.t.Helper()
	if got, err := p.readResponse("call"); got != want {
		c.t.Errorf("%s: the response to %s is %q with error %v, want %q", p.client, request, got, err, want)
	}
}

// checkHolders releases all locks. Every client reports a lock that it has lost before the release.
func (c *distantCluster) checkHolders() {
	for _, p := range c.holders {
		_ = p.sendRequest("call", map[string]any{"do": "release"}) // After a loss, conch lock has exited.
	}
	for _, p := range c.holders {
		c.checkResponse(p, "the release", "released")
	}
}

func (c *distantCluster) silenceLeaderZone() {
	for lost := range strings.Count(c.fault.zones, c.fault.zones[:1]) {
		c.setLinksOf(lost, wan.Link{Loss: 1})
		c.stallClientsOf(lost)
	}
}

func (c *distantCluster) stallClientsOf(node int) {
	c.network.SetLink(c.clientSite, node, wan.Link{Loss: 1})
}

func (c *distantCluster) writeAsEachHolder() {
	for _, p := range c.holders {
		if p.client == lockCommandClient {
			line := c.atClientSite(binary, "kv", "put", "large", "-", "--endpoints", strings.Join(c.endpoints, ","))
			c.runLargeWrite(exec.CommandContext(c.t.Context(), line[0], line[1:]...))
			continue
		}
		c.writeAsHolder(p)
	}
}

func (c *distantCluster) writeAsHolder(p *driverProcess) {
	value := largeValue()
	text := base64.StdEncoding.EncodeToString(value)[:len(value)]
	must(c.t, p.sendRequest("call", map[string]any{"do": "put", "key": "large", "value": text}))
	c.checkResponse(p, "a large write", "done")
}

// uploadSlowlyToLeader makes an upload take 7 s, as it can on the worst link after an early packet loss. The value then arrives just when
// its writer gives the node up. Only the libraries write, because their keep-alives wait behind the value.
func (c *distantCluster) uploadSlowlyToLeader() {
	c.network.SetLink(c.clientSite, 0, wan.Link{Latency: worstLink.Latency, BitsPerSecond: 1.75e6})
	for _, p := range c.holders {
		if p.client != lockCommandClient {
			c.writeAsHolder(p)
		}
	}
}

func (c *distantCluster) writeAtEachNode() {
	for site := range c.Nodes() {
		c.runLargeWrite(c.commandAt(site, "kv", "put", "large", "-"))
	}
}

func (c *distantCluster) runLargeWrite(put *exec.Cmd) {
	put.Stdin, put.Stderr = bytes.NewReader(largeValue()), &bytes.Buffer{}
	if err := put.Run(); err != nil {
		c.t.Errorf("conch kv put of a large value failed: %v: %s", err, put.Stderr)
	}
}

func (c *distantCluster) writeThroughEachEtcdFrontend() {
	secure, err := trustCAFile(c.caFile())
	must(c.t, err)
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}, Timeout: time.Minute}
	for _, n := range c.Nodes() {
		body, err := json.Marshal(map[string][]byte{"key": []byte("large"), "value": largeValue()})
		must(c.t, err)
		response, err := client.Post("https://"+n.Endpoint+"/v3/kv/put", "application/json", bytes.NewReader(body))
		must(c.t, err)
		response.Body.Close()
		if response.StatusCode != http.StatusOK {
			c.t.Errorf("a large write through the etcd API of %s has the status %s, want 200", n.Name, response.Status)
		}
	}
}

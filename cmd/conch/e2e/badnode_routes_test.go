//go:build linux

package e2e

import (
	"cmp"
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/faultproxy"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
)

// route is how one caller reaches the cluster.
type route struct {
	cluster   *faultyCluster
	cell      string
	endpoints []string
	wrapper   []string // the command that runs the caller; may be empty
}

func (r route) wrap(command []string) []string {
	return slices.Concat(r.wrapper, []string{"env"}, r.cluster.cellEnv(r.cell), command)
}

func (r route) runCaller(ctx context.Context, command []string) (string, error) {
	command = r.wrap(command)
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Env = append(cmd.Environ(), "CONCH_ENDPOINTS="+strings.Join(r.endpoints, ","))
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (r route) startCaller(t *testing.T, name string, command []string, env string) *driverProcess {
	return startDriverProcess(t, r.endpoints, filepath.Join(repository, "clients"), name, r.wrap(command), env)
}

// startDriver returns when the driver's runtime has loaded, which takes seconds on a busy machine and is no part of a call. The Go
// driver connects as it starts, so its start counts towards its first call.
func (r route) startDriver(t *testing.T, i int) *driverProcess {
	p := r.startCaller(t, drivers[i].client, drivers[i].command, drivers[i].env)
	if p.client != "go" {
		must(t, p.sendRequest("start", map[string]any{"do": "ready"}))
		_, err := p.readResponse("start")
		must(t, err)
	}
	return p
}

// endpointForm is a way to configure callers so that they meet the bad node.
type endpointForm struct {
	name string
	cell string // empty for the default cell
	// endpoints returns addresses that stay valid as long as the test owner runs.
	endpoints func(owner *testing.T, c *faultyCluster) []string
	usesNames bool
}

// commonForms make the bad node a caller's first choice.
var commonForms = []endpointForm{
	{name: "list", endpoints: func(_ *testing.T, c *faultyCluster) []string { return c.addresses }},
	{name: "name", usesNames: true, endpoints: func(_ *testing.T, c *faultyCluster) []string {
		return []string{clusterName + ":" + c.port}
	}},
	{name: "balancer", endpoints: func(owner *testing.T, c *faultyCluster) []string {
		return []string{faultproxy.To(owner, c.addresses...).Address()}
	}},
	{name: "unlucky-balancer", endpoints: startUnluckyBalancer},
}

// unluckyPicks is how often in a row a load balancer may pick the bad node. With three nodes and random picks, as a Kubernetes
// Service makes them, one caller in 177,000 meets a longer series.
const unluckyPicks = 10

// startUnluckyBalancer starts a load balancer that picks the bad node before the fault, and for unluckyPicks connections after it.
func startUnluckyBalancer(owner *testing.T, c *faultyCluster) []string {
	picks := 0
	return []string{faultproxy.Start(owner, faultproxy.Config{Backend: func(int) string {
		if c.faulty.Load() {
			picks++
		}
		if picks <= unluckyPicks {
			return c.addresses[0]
		}
		return c.addresses[1+picks%2]
	}}).Address()}
}

// redirectForms list only nodes that lack the caller's cell: the bad node, and a node that redirects.
var redirectForms = []endpointForm{
	{name: "bad-first", cell: remoteCell, endpoints: func(_ *testing.T, c *faultyCluster) []string { return c.addresses[:2] }},
	{name: "bad-last", cell: remoteCell, endpoints: func(_ *testing.T, c *faultyCluster) []string {
		return []string{c.addresses[1], c.addresses[0]}
	}},
}

// nodeNameForms list a name for each node.
var nodeNameForms = []endpointForm{{name: "node-names", usesNames: true, endpoints: func(_ *testing.T, c *faultyCluster) []string {
	var endpoints []string
	for _, node := range c.names {
		endpoints = append(endpoints, nodeHostName(node)+":"+c.port)
	}
	return endpoints
}}}

func (c *faultyCluster) forms() []endpointForm {
	if c.fault.forms != nil {
		return c.fault.forms
	}
	return commonForms
}

// scheme returns how the URLs of the cluster begin.
func (c *faultyCluster) scheme() string {
	if c.caFile == "" {
		return "http://"
	}
	return "https://"
}

// newRoute skips the test t if the form is unavailable. The route lasts as long as the test owner.
func (c *faultyCluster) newRoute(t, owner *testing.T, form endpointForm) route {
	r := route{cluster: c, cell: cmp.Or(form.cell, defaultCell), endpoints: form.endpoints(owner, c)}
	if !form.usesNames {
		return r
	}
	r.wrapper = []string{"unshare", unshareFlags("m"), "sh", "-c", `mount --bind "$0" /etc/hosts && RESOLV_MULTI=on exec "$@"`, c.hostsFile}
	c.probeOnce.Do(func() { _, c.probeErr = r.runCaller(context.Background(), []string{"true"}) })
	if c.probeErr != nil {
		testenv.RequireRoot(t, "this system denies user namespaces to other users")
		t.Skipf("a private /etc/hosts needs unshare and user namespaces: %v", c.probeErr)
	}
	return r
}

// unshareFlags returns the flags of unshare for the given namespaces. Users other than root also need a user namespace. Root must
// not enter one, because root would lose its access to the files of other users, such as the owner of the repository.
func unshareFlags(namespaces string) string {
	if os.Geteuid() == 0 {
		return "-" + namespaces
	}
	return "-r" + namespaces
}

// privateNetworkVariable is set in the process that withSilentNameServer starts.
const privateNetworkVariable = "CONCH_E2E_PRIVATE_NETWORK"

// enterPrivateNetwork is a script for new namespaces. It makes the resolver ask only the hosts file and a name server on loopback.
// $0 is a directory with the two configuration files.
const enterPrivateNetwork = `ip link set lo up && mount --bind "$0/resolv.conf" /etc/resolv.conf &&
	{ [ ! -e /etc/nsswitch.conf ] || mount --bind "$0/nsswitch.conf" /etc/nsswitch.conf; } &&
	{ [ ! -d /var/run/nscd ] || mount -t tmpfs none /var/run/nscd; } && exec "$@"`

// withSilentNameServer runs the body of a test in a network whose name server never responds. A name server needs port 53, so the
// test runs again in a process with namespaces of its own, which has only a loopback interface.
func withSilentNameServer(t *testing.T, body func()) {
	if os.Getenv(privateNetworkVariable) == "" {
		rerunInPrivateNetwork(t)
		return
	}
	server, err := net.ListenPacket("udp", "127.0.0.1:53")
	must(t, err)
	defer server.Close()
	body()
	must(t, server.SetReadDeadline(time.Now().Add(time.Second)))
	if _, _, err := server.ReadFrom(make([]byte, 512)); err != nil {
		t.Errorf("reading a query at the name server failed: %v; want a lookup of the faulty node's name", err)
	}
}

func rerunInPrivateNetwork(t *testing.T) {
	programs.Require(t, "unshare", "ip")
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "resolv.conf"), []byte("nameserver 127.0.0.1\n"), 0o644))
	must(t, os.WriteFile(filepath.Join(dir, "nsswitch.conf"), []byte("passwd: files\ngroup: files\nhosts: files dns\n"), 0o644))
	run := func(command ...string) ([]byte, error) {
		args := slices.Concat([]string{unshareFlags("mn"), "sh", "-c", enterPrivateNetwork, dir}, command)
		cmd := exec.CommandContext(timeoutContext(t, 5*time.Minute), "unshare", args...)
		cmd.Env = append(cmd.Environ(), privateNetworkVariable+"=1", builtBinaryVariable+"="+binary)
		cmd.SysProcAttr = cluster.ProcessAttributes()
		return cmd.CombinedOutput()
	}
	if out, err := run("true"); err != nil {
		testenv.RequireRoot(t, "this system denies user namespaces to other users")
		t.Skipf("a private name server needs user namespaces: %v: %s", err, out)
	}
	out, err := run(testBinary, "-test.v", "-test.run", "^"+strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^")+"$")
	// A summary quotes only a few lines, which must be the failures. The prefix keeps go test from taking the lines for its own.
	messages := regexp.MustCompile(`(?m)^\s*(=== |--- PASS: |\{"level":).*\n`).ReplaceAll(out, nil)
	t.Logf("the output in the private network:\n%s", regexp.MustCompile(`(?m)^`).ReplaceAll(messages, []byte("| ")))
	if err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()+" ") {
		t.Errorf("the test in the private network ended with error %v and the output above, want no error and a PASS line", err)
	}
}

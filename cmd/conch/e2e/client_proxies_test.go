//go:build unix

package e2e

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// httpProxies are reverse proxies with their default settings, and with no more configuration than they require. nginx would
// send the name of its upstream block as the host, which a node accepts only with --allow-host.
var httpProxies = []struct {
	program string
	flags   string // followed by the configuration file
	config  string // a format string for the proxy's address and the lines of the nodes
	node    string // a format string for the node's address
}{
	{
		program: "nginx",
		flags:   "-p . -e stderr -c",
		config: `daemon off; master_process off; user root root; pid nginx.pid; events {}
http {
  access_log off;
  client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
  server { listen %s; location / {
    proxy_pass http://conch; proxy_set_header Host $http_host;
    proxy_http_version 1.1; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade;
  } }
  upstream conch { %s }
}
`,
		node: "server %s;\n",
	},
	{
		program: "haproxy",
		flags:   "-db -f",
		config: `defaults
  mode http
  timeout connect 5s
  timeout client 30s
  timeout server 30s
listen conch
  bind %s
%s`,
		node: "  server %[1]s %[1]s\n",
	},
}

// TestClientsPassConformanceCasesBehindHTTPProxy runs the first cases of results with the Python and Node clients, which know only the
// address of an HTTP proxy. The Go and Java clients need TCP to the nodes.
func TestClientsPassConformanceCasesBehindHTTPProxy(t *testing.T) {
	tier.Require(t, tier.Release, "needs nginx and HAProxy, and runs the client cases again")
	t.Parallel()
	runBehindHTTPProxies(t, conformanceRun.checkResults)
}

// TestClientsMeetConformanceDeadlinesBehindHTTPProxy runs the first cases of deadlines, which include the loss of nodes behind the proxy.
func TestClientsMeetConformanceDeadlinesBehindHTTPProxy(t *testing.T) {
	tier.Require(t, tier.Release, "needs nginx and HAProxy, and runs the client cases again")
	testenv.RequireIdle(t, "the cases have short TTLs and time limits")
	runBehindHTTPProxies(t, conformanceRun.checkDeadlines)
}

// runBehindHTTPProxies runs cases behind all proxies at the same time.
func runBehindHTTPProxies(t *testing.T, check func(conformanceRun, *testing.T)) {
	httpDrivers := slices.DeleteFunc(slices.Clone(drivers), func(d clientDriver) bool { return d.client == "go" || d.client == "java" })
	var running sync.WaitGroup
	defer running.Wait()
	for _, proxy := range httpProxies {
		start := func(t *testing.T, c *cluster.Cluster) string {
			ports, err := cluster.FreePorts(1)
			must(t, err)
			address, nodes := fmt.Sprint("127.0.0.1:", ports[0]), ""
			for _, endpoint := range c.Endpoints() {
				nodes += fmt.Sprintf(proxy.node, endpoint)
			}
			startHTTPProxy(t, address, fmt.Sprintf(proxy.config, address, nodes), proxy.program, strings.Fields(proxy.flags))
			return address
		}
		running.Go(func() {
			t.Run(proxy.program, func(t *testing.T) {
				programs.Require(t, proxy.program)
				check(conformanceRun{drivers: httpDrivers, startProxy: start}, t)
			})
		})
	}
}

// startHTTPProxy runs a proxy until the end of the test, and waits until it listens.
func startHTTPProxy(t *testing.T, address, config, program string, flags []string) {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, "proxy.conf")
	must(t, os.WriteFile(file, []byte(config), 0o600))
	var log strings.Builder
	cmd := exec.Command(program, append(flags, file)...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, &log, &log
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("the log of %s:\n%s", program, &log)
		}
	})
	waitForSuccess(t, program+" to accept connections", func() error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

//go:build unix

package e2e

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// httpProxy is a reverse proxy with its default settings, and with no more configuration than it requires.
type httpProxy struct {
	program string
	flags   string // followed by the configuration file
	config  string // a format string for the proxy's address and the lines of the nodes
	node    string // a format string for the node's address
}

// newNginx returns nginx with the given location block.
func newNginx(location string) httpProxy {
	return httpProxy{
		program: "nginx",
		flags:   "-p . -e stderr -c",
		config: `daemon off; master_process off; user root root; pid nginx.pid; events {}
http {
  access_log off;
  client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
  server { listen %s; ` + location + ` }
  upstream conch { %s }
}
`,
		node: "server %s;\n",
	}
}

// documentedLocation returns the location block for nginx in the clients' reference.
func documentedLocation(t *testing.T) string {
	page, err := os.ReadFile(filepath.Join(repository, "clients", "reference.md"))
	must(t, err)
	location := regexp.MustCompile(`(?ms)^location / \{$.*?^\}$`).Find(page)
	if location == nil {
		t.Fatal("clients/reference.md has no location block for nginx, want one")
	}
	return string(location)
}

// documentedNginx returns nginx as the clients' reference describes it for nodes without TLS.
func documentedNginx(t *testing.T) httpProxy {
	location := regexp.MustCompile(`.*proxy_ssl.*\n`).ReplaceAllString(documentedLocation(t), "")
	return newNginx(strings.Replace(location, "https://", "http://", 1))
}

// TestDocumentedNginxServesSecureCluster terminates TLS in nginx, for the web UI and for clients whose URL has no key.
func TestDocumentedNginxServesSecureCluster(t *testing.T) {
	tier.Require(t, tier.Failover, "needs nginx")
	programs.Require(t, "nginx")
	t.Parallel()
	public := newPublicCA(t, nil)
	node := startNodeWith(t, binary, "CONCH_SECRET="+certificates.NewSecret())
	dir := filepath.Dir(public.file)
	must(t, os.WriteFile(dir+"/conch-ca.pem", []byte(secretRotation{t: t}.onNode(node, "certs", "ca")), 0o600))
	ports, err := cluster.FreePorts(1)
	must(t, err)
	address := fmt.Sprint("127.0.0.1:", ports[0])
	proxy := newNginx(fmt.Sprintf("ssl_certificate %s/n1.pem; ssl_certificate_key %[1]s/n1.key; ", dir) +
		strings.Replace(documentedLocation(t), "/etc/nginx", dir, 1))
	config := fmt.Sprintf(proxy.config, address+" ssl", fmt.Sprintf(proxy.node, node.Endpoint))
	startHTTPProxy(t, address, config, proxy.program, strings.Fields(proxy.flags))

	env := append(public.trust, "CONCH_URL="+accessOn(t, node, "--hosts", onLocalhost(address), "--no-key").Text())
	must(t, runConch(t.Context(), dir, env, "ui", "--print").err())
	for _, d := range availableDrivers(t, pythonAndNodeDrivers(), filepath.Join(repository, "clients")) {
		if got := lockWith(t, d, nil, nil, env...); got != "granted" {
			t.Errorf("the %s client responded %q, want granted", d.client, got)
		}
	}
}

var haproxyInHTTPMode = httpProxy{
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
}

// TestClientsPassConformanceCasesBehindHTTPProxy runs the first cases of results with the Python and Node clients, which know only the
// address of an HTTP proxy. The Go and Java clients need TCP to the nodes.
func TestClientsPassConformanceCasesBehindHTTPProxy(t *testing.T) {
	tier.Require(t, tier.Failover, "needs nginx and HAProxy, and runs the client cases again")
	t.Parallel()
	runBehindHTTPProxies(t, conformanceRun.checkResults)
}

// TestClientsMeetConformanceDeadlinesBehindHTTPProxy runs the first cases of deadlines, which include a hung and a killed leader.
func TestClientsMeetConformanceDeadlinesBehindHTTPProxy(t *testing.T) {
	tier.Require(t, tier.Failover, "needs nginx and HAProxy, and runs the client cases again")
	testenv.RequireIdle(t, "the cases have short TTLs and time limits")
	runBehindHTTPProxies(t, conformanceRun.checkDeadlines)
}

// runBehindHTTPProxies runs cases behind all proxies at the same time.
func runBehindHTTPProxies(t *testing.T, check func(conformanceRun, *testing.T)) {
	var running sync.WaitGroup
	defer running.Wait()
	for _, proxy := range []httpProxy{documentedNginx(t), haproxyInHTTPMode} {
		running.Go(func() {
			t.Run(proxy.program, func(t *testing.T) {
				programs.Require(t, proxy.program)
				check(conformanceRun{drivers: pythonAndNodeDrivers(), startProxy: proxy.start}, t)
			})
		})
	}
}

// TestClientsNameRemedyIfHTTPProxyCannotCarryStream checks the error behind a proxy that drops the upgrade to a WebSocket.
func TestClientsNameRemedyIfHTTPProxyCannotCarryStream(t *testing.T) {
	tier.Require(t, tier.Failover, "needs nginx, and waits for calls to time out")
	programs.Require(t, "nginx")
	testenv.RequireSpareCPU(t, "the clients have the default timeout")
	clients := filepath.Join(repository, "clients")
	available := availableDrivers(t, pythonAndNodeDrivers(), clients)
	address := newNginx("location / { proxy_pass http://conch; }").start(t, startCluster(t))
	for _, d := range available {
		t.Run(d.client, func(t *testing.T) {
			p := startDriverProcess(t, []string{address}, clients, d.client, d.command, d.env)
			p.mustCall(t, "a", driverCall{"do": "lock", "name": d.client}, "ConchError UNAVAILABLE")
			if message := p.call(t, "a", driverCall{"do": "rejection"}); !strings.Contains(message, "WebSocket") {
				t.Errorf("the error is %q, want it to name WebSockets", message)
			}
		})
	}
}

// TestClientsReachNodesThroughProxyThatRoutesByHostName gives the clients a name, which the proxy requires and the nodes do not allow.
func TestClientsReachNodesThroughProxyThatRoutesByHostName(t *testing.T) {
	tier.Require(t, tier.Failover, "needs HAProxy")
	programs.Require(t, "haproxy")
	t.Parallel()
	proxy := haproxyInHTTPMode
	proxy.config += "  http-request deny unless { hdr_beg(host) localhost: }\n  http-request set-header Host conch.example.com\n"
	address := strings.Replace(proxy.start(t, startCluster(t)), "127.0.0.1", "localhost", 1)
	for _, d := range availableDrivers(t, pythonAndNodeDrivers(), filepath.Join(repository, "clients")) {
		t.Run(d.client, func(t *testing.T) {
			startIdleDriver(t, d, address).mustCall(t, "a", driverCall{"do": "lock", "name": d.client}, "granted")
		})
	}
}

// start starts the proxy in front of the nodes, and returns its address.
func (p httpProxy) start(t *testing.T, c *cluster.Cluster) string {
	ports, err := cluster.FreePorts(1)
	must(t, err)
	address, nodes := fmt.Sprint("127.0.0.1:", ports[0]), ""
	for _, endpoint := range c.Endpoints() {
		nodes += fmt.Sprintf(p.node, endpoint)
	}
	startHTTPProxy(t, address, fmt.Sprintf(p.config, address, nodes), p.program, strings.Fields(p.flags))
	return address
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

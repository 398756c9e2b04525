//go:build unix

package e2e

import (
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/internal/clusterurl"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

// helloRecorder is a connection that keeps what it has read, and writes nothing.
type helloRecorder struct {
	net.Conn
	read bytes.Buffer
}

func (r *helloRecorder) Read(p []byte) (int, error) { return io.TeeReader(r.Conn, &r.read).Read(p) }
func (r *helloRecorder) Write([]byte) (int, error)  { return 0, io.ErrClosedPipe }

// startNameRouter starts a router that passes TLS through to a node, but only for the server name localhost. It returns its address.
func startNameRouter(t *testing.T, node string) string {
	return startTCPProxy(t, true, func() (net.Conn, error) { return net.Dial("tcp", node) })
}

// startTCPProxy starts a proxy that passes TLS through to the connections from dial, and returns its address. With selectsByName, the
// proxy accepts only the server name localhost.
func startTCPProxy(t *testing.T, selectsByName bool, dial func() (net.Conn, error)) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	var running sync.WaitGroup
	t.Cleanup(func() {
		_ = listener.Close()
		running.Wait()
	})
	route := func(client net.Conn) {
		defer client.Close()
		recorder := &helloRecorder{Conn: client}
		hello := tls.Server(recorder, &tls.Config{})
		_ = hello.Handshake() // It fails after the client's hello, because the server has no certificate.
		if selectsByName && hello.ConnectionState().ServerName != "localhost" {
			return
		}
		backend, err := dial()
		if err != nil {
			return
		}
		running.Go(func() {
			_, _ = io.Copy(backend, io.MultiReader(&recorder.read, client))
			_ = backend.Close()
		})
		_, _ = io.Copy(client, backend)
	}
	running.Go(func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			running.Go(func() { route(client) })
		}
	})
	return onLocalhost(listener.Addr().String())
}

func onLocalhost(address string) string { return strings.Replace(address, "127.0.0.1", "localhost", 1) }

// publicCA is a CA that the system of every client trusts. It has signed a certificate for every name that a client could verify.
type publicCA struct {
	certificate []string // the variables that give a node the certificate
	file        string
	trust       []string // the variables that make it a CA of the system
}

// newPublicCA also makes the Java driver trust the CA, because Java has no variable for that.
func newPublicCA(t *testing.T, available []clientDriver) publicCA {
	dir := t.TempDir()
	authority, err := certificates.OpenCA(dir, "public", time.Now())
	must(t, err)
	must(t, authority.IssueNode("conch", "n1", []string{"localhost", "127.0.0.1", clusterurl.ServerName}, 24*time.Hour))
	ca := publicCA{certificate: []string{"CONCH_CERT=" + dir + "/n1.pem", "CONCH_KEY=" + dir + "/n1.key"}, file: dir + "/public-ca.pem"}
	ca.trust = []string{"SSL_CERT_FILE=" + ca.file, "NODE_EXTRA_CA_CERTS=" + ca.file}
	if i := slices.IndexFunc(available, func(d clientDriver) bool { return d.client == "java" }); i >= 0 {
		store := dir + "/trust.p12"
		must(t, exec.Command("keytool", "-importcert", "-noprompt", "-file", ca.file, "-keystore", store, "-storepass", "public").Run())
		available[i].command = slices.Insert(slices.Clone(available[i].command), 1,
			"-Djavax.net.ssl.trustStore="+store, "-Djavax.net.ssl.trustStorePassword=public")
	}
	return ca
}

// startNodeWith starts a cluster of one node.
func startNodeWith(t *testing.T, program string, env ...string) *cluster.Node {
	c, err := cluster.New(cluster.Config{Binary: program, Dir: t.TempDir(), Nodes: 1})
	must(t, err)
	closeAtCleanup(t, c)
	n := c.Nodes()[0]
	n.Env = env
	must(t, n.Start())
	must(t, n.Ready(t.Context()))
	return n
}

// accessOn creates a URL for all names, in the environment of a node with a secret.
func accessOn(t *testing.T, n *cluster.Node, flags ...string) clusterurl.URL {
	node := secretRotation{t: t}
	node.onNode(n, "status", "--check")
	url, err := clusterurl.Parse(node.onNode(n, append([]string{"access", "app", "--role", "client"}, flags...)...))
	must(t, err)
	return url
}

// urlAt returns the variable for a URL with another address.
func urlAt(url clusterurl.URL, address string) string {
	url.Endpoints = []string{address}
	return "CONCH_URL=" + url.Text()
}

// checkAllFail checks that the command and every library report a cause. The Go driver exits if it cannot connect, and the command has
// the same client.
func (r *urlRig) checkAllFail(t *testing.T, cause string, env ...string) {
	waitFor(t, "the command to report "+cause, func() bool {
		return strings.Contains(runConch(t.Context(), r.dir, env, "lock", "a", "--timeout", "1s", "--", "true").errors, cause)
	})
	for _, d := range r.drivers {
		if d.client == "go" {
			continue
		}
		if got := lockWith(t, d, nil, nil, env...); !strings.Contains(got, cause) {
			t.Errorf("the %s client responded %q, want %q", d.client, got, cause)
		}
	}
}

func TestURLWithKeyWorksWhereverItsHostDoes(t *testing.T) {
	tier.Require(t, tier.CI, "starts every client seven times")
	t.Parallel()
	r := &urlRig{dir: t.TempDir(), drivers: availableDrivers(t, drivers, filepath.Join(repository, "clients"))}
	public := newPublicCA(t, r.drivers)
	node := startNodeWith(t, binary, append(public.certificate, "CONCH_SECRET="+certificates.NewSecret())...)
	url, withoutKey := accessOn(t, node), accessOn(t, node, "--no-key")
	trusting := func(variable string) []string { return append(slices.Clone(public.trust), variable) }
	wrongKey := clusterurl.ErrWrongKey.Error()

	t.Run("router", func(t *testing.T) {
		variable := urlAt(url, startNameRouter(t, node.Endpoint))
		r.checkAllLock(t, nil, nil, variable)
		must(t, runConch(t.Context(), r.dir, []string{variable}, "ui", "--print").err())
	})
	t.Run("IP address", func(t *testing.T) { r.checkAllLock(t, nil, nil, urlAt(url, node.Endpoint)) })
	t.Run("no key", func(t *testing.T) {
		if withoutKey.Key != "" {
			t.Fatalf("conch access --no-key printed the key %s, want none", withoutKey.Key)
		}
		r.checkAllLock(t, nil, nil, trusting(urlAt(withoutKey, onLocalhost(node.Endpoint)))...)
	})
	t.Run("another cluster", func(t *testing.T) {
		other := startNodeWith(t, binary, "CONCH_SECRET="+certificates.NewSecret())
		r.checkAllFail(t, wrongKey, urlAt(url, onLocalhost(other.Endpoint)))
	})
	t.Run("public CA", func(t *testing.T) {
		other := startNodeWith(t, binary, append(public.certificate, "CONCH_CACERT="+public.file)...)
		for _, address := range []string{onLocalhost(other.Endpoint), other.Endpoint} {
			r.checkAllFail(t, wrongKey, append(trusting(urlAt(url, address)), "CONCH_CACERT="+public.file)...)
		}
	})
	t.Run("node without TLS", func(t *testing.T) {
		r.checkAllFail(t, "set CONCH_ENDPOINTS", urlAt(url, startNodeWith(t, binary).Endpoint))
	})
	t.Run("command without TLS", func(t *testing.T) {
		got := runConch(t.Context(), r.dir, nil, "ui", "--print", "--endpoints", node.Endpoint)
		if want := "the node uses TLS: set CONCH_URL"; !strings.Contains(got.errors, want) {
			t.Errorf("conch ui gave %v, want %q", got, want)
		}
	})
}

// TestURLsWorkAcrossTheNewestRelease runs today's clients on a released node, and the released clients on a node that has a certificate
// for browsers. TestURLWithKeyWorksWhereverItsHostDoes shows that clients without a key get that certificate.
func TestURLsWorkAcrossTheNewestRelease(t *testing.T) {
	tier.Require(t, tier.Upgrades, "builds the released clients")
	release, secret := released.Newest(), "CONCH_SECRET="+certificates.NewSecret()
	program := release.NeedProgram(t)
	t.Run("released node", func(t *testing.T) {
		r := &urlRig{dir: t.TempDir(), drivers: availableDrivers(t, drivers, filepath.Join(repository, "clients"))}
		node := startNodeWith(t, program, secret)
		r.checkAllLock(t, nil, nil, urlAt(accessOn(t, node), startNameRouter(t, node.Endpoint)))
	})
	t.Run("released clients", func(t *testing.T) {
		node := startNodeWith(t, binary, append(newPublicCA(t, nil).certificate, secret)...)
		variable := urlAt(accessOn(t, node), onLocalhost(node.Endpoint))
		command := exec.CommandContext(t.Context(), program, "lock", "a", "--", "true") // It has the released Go client.
		command.Env = append(command.Environ(), variable)
		if out, err := command.CombinedOutput(); err != nil {
			t.Errorf("the released command ended with %v, want success:\n%s", err, out)
		}
		clients := filepath.Join(release.NeedSource(t), "clients")
		if includesJava(t) {
			clients = release.NeedJavaBuild(t, "client")
		}
		others := slices.DeleteFunc(slices.Clone(drivers), func(d clientDriver) bool { return d.client == "go" })
		for _, p := range startConnectedDrivers(t, availableDrivers(t, others, clients), clients, nil, []string{variable}) {
			p.mustCall(t, "a", driverCall{"do": "lock", "name": p.client}, "granted")
		}
	})
}

package e2e

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestClientsAndNodeWarnOfExpiringClientCertificateAndCA holds a lock in each client, with default settings and a certificate that is
// in the last third of its lifetime.
func TestClientsAndNodeWarnOfExpiringClientCertificateAndCA(t *testing.T) {
	tier.Require(t, tier.Clients, "runs the clients in other languages")
	testenv.RequireSpareCPU(t, "a certificate is valid for only 30 s")
	programs.Require(t, "python3", "node")
	const soon = 20 * time.Minute // Every certificate of a testCA is an hour old.
	newCA := func(left time.Duration) *testCA {
		ca := &testCA{t: t, dir: t.TempDir()}
		ca.signCertificate("ca", x509.Certificate{
			Subject: pkix.Name{CommonName: "CA"},
			IsCA:    true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign, NotAfter: time.Now().Add(left),
		})
		return ca
	}
	nodes, clients := newCA(time.Hour), newCA(soon)
	nodes.signCertificate("node", x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotAfter: time.Now().Add(time.Hour)})
	c, err := cluster.New(cluster.Config{Nodes: 1, Binary: binary, Dir: t.TempDir(), Args: []string{
		"--cert", nodes.filePath("node.crt"), "--key", nodes.filePath("node.key"), "--cacert", nodes.filePath("ca.crt"),
		"--client-cacert", clients.filePath("ca.crt"),
	}})
	must(t, err)
	closeAtCleanup(t, c)
	n, trust := c.Nodes()[0], "CONCH_CACERT="+nodes.filePath("ca.crt")
	f := &multiCellCluster{Cluster: c, t: t, dir: t.TempDir(), env: []string{"CONCH_ENDPOINTS=" + n.Endpoint, "CONCH_TIMEOUT=2m", trust}}
	f.startNodes(n)
	f.retryUntilAccepted("auth enable --data-dir %s --out admin", n.Data)
	f.env = append(f.env, "CONCH_CREDENTIAL_FILE=admin")
	awaitText := func(file, want string) {
		t.Helper()
		waitForSuccess(t, "a warning in "+file, func() error {
			log, err := os.ReadFile(file)
			if err == nil && !strings.Contains(string(log), want) {
				err = fmt.Errorf("the log is %q, want %q in it", log, want)
			}
			return err
		})
	}

	type holder struct {
		clientDriver
		left    time.Duration
		warning string
	}
	const python = `import conch
with conch.lock("python") as lock: lock.wait_lost()`
	const node = `require("./node/conch.cjs").lock("node", (lock) => require("events").once(lock.signal, "abort"))`
	holders := []holder{
		{clientDriver{"conch", []string{binary, "lock", "conch", "--", "sleep", "600"}, ""}, soon, "the client certificate in "},
		// Python does not know the age of its certificate, so it warns later than the others.
		{clientDriver{"python", []string{"python3", "-Bc", python}, "PYTHONPATH=python"}, 30 * time.Second, "certificate expires in"},
		{clientDriver{"node", []string{"node", "-e", node}, ""}, soon, "client certificate expires in"},
	}
	for _, d := range drivers {
		if d.client == "java" && includesJava(t) {
			holders = append(holders, holder{d, soon, "credential expires in"})
		}
	}
	for _, h := range holders {
		f.mustRun("auth grant add client cert/%s", h.client)
		clients.signCertificate(h.client, x509.Certificate{Subject: pkix.Name{CommonName: h.client}, NotAfter: time.Now().Add(h.left)})
		log := filepath.Join(f.dir, h.client+".log")
		command := slices.Concat([]string{
			"env", trust, "CONCH_CERT=" + clients.filePath(h.client+".crt"), "CONCH_KEY=" + clients.filePath(h.client+".key"),
			"DRIVER_WARNINGS=1", "sh", "-c", `exec "$@" 2>"$0"`, log,
		}, h.command)
		p := startDriverProcess(t, c.Endpoints(), filepath.Join(repository, "clients"), h.client, command, h.env)
		must(t, p.sendRequest("call", map[string]any{"do": "lock", "name": h.client}))
		awaitText(log, h.warning)
		awaitText(n.LogFile, `"identity":"cert/`+h.client+`","expires"`)
	}
	awaitText(n.LogFile, "client CA expires soon")
	if status := f.mustRun("status"); !strings.Contains(status, "expires soon") {
		t.Errorf("conch status printed %q, want a warning that a certificate expires soon", status)
	}
}

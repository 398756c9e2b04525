package e2e

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestExpiredCAThatNothingUsesOnlyCausesWarning(t *testing.T) {
	tier.Require(t, tier.CI, "starts a node with TLS")
	t.Parallel()
	var bundle []byte
	newCA := func(name string, left time.Duration) *testCA {
		ca := &testCA{t: t, dir: t.TempDir()}
		ca.signCertificate("ca", x509.Certificate{
			Subject: pkix.Name{CommonName: name},
			IsCA:    true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign, NotAfter: time.Now().Add(left),
		})
		text, err := os.ReadFile(ca.filePath("ca.crt"))
		must(t, err)
		bundle = append(bundle, text...)
		return ca
	}
	retired := newCA("retired", -time.Minute)
	ca := newCA("current", 48*time.Hour)
	ca.signCertificate("node", x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotAfter: time.Now().Add(24 * time.Hour)})
	must(t, os.WriteFile(ca.filePath("bundle.crt"), bundle, 0o600))
	c, err := cluster.New(cluster.Config{Nodes: 1, Binary: binary, Dir: t.TempDir(), Args: []string{
		"--cert", ca.filePath("node.crt"), "--key", ca.filePath("node.key"), "--cacert", ca.filePath("bundle.crt"),
	}})
	must(t, err)
	closeAtCleanup(t, c)
	n := c.Nodes()[0]
	f := &multiCellCluster{Cluster: c, t: t, dir: t.TempDir(), env: []string{
		"CONCH_ENDPOINTS=" + n.Endpoint, "CONCH_TIMEOUT=2m", "CONCH_CACERT=" + ca.filePath("ca.crt"),
	}}
	f.startNodes(n)
	f.retryUntilAccepted("status --check")
	status := f.mustRun("status")
	for _, want := range []string{`the client CA "CN=retired" of ` + n.Name + " has expired", "certificates are valid until"} {
		if !strings.Contains(status, want) {
			t.Errorf("conch status printed %q, want %q in it", status, want)
		}
	}

	f.retryUntilAccepted("auth enable --data-dir %s --out admin", n.Data)
	retired.signCertificate("late", x509.Certificate{Subject: pkix.Name{CommonName: "late"}, NotAfter: time.Now().Add(time.Hour)})
	f.expectRejected(`its CA "CN=retired" is invalid`, "locks ls --cert %s --key %s",
		retired.filePath("late.crt"), retired.filePath("late.key"))
}

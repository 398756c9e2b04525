//go:build linux

package e2e

import (
	"crypto/x509"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestMembersRecoverIsRejectedWhileClusterMayHaveQuorum runs conch members recover on a stopped node of a cluster with TLS and
// authentication, without a credential.
func TestMembersRecoverIsRejectedWhileClusterMayHaveQuorum(t *testing.T) {
	tier.Require(t, tier.CI, "waits for nodes that do not respond")
	t.Parallel()
	ca := newTestCA(t)
	ca.signNode("node")
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: t.TempDir(), Args: []string{
		"--cert", ca.filePath("node.crt"), "--key", ca.filePath("node.key"), "--cacert", ca.filePath("ca.crt"),
	}})
	must(t, err)
	closeAtCleanup(t, c)
	must(t, c.Launch(timeoutContext(t, time.Minute)))
	n1, n2, n3 := c.Nodes()[0], c.Nodes()[1], c.Nodes()[2]
	trust, addresses := "--cacert="+ca.filePath("ca.crt"), filepath.Join(n3.Data, "members")
	waitForSuccess(t, "conch auth enable to succeed", func() error {
		return runConch(timeoutContext(t, time.Minute), "", nil, "auth", "enable", "--out", ca.filePath("admin.token"),
			trust, endpointsFlag(c)).err()
	})
	awaitStoredAddresses(t, n3, n1, n2)
	must(t, n3.Kill())
	recoverN3 := func(flags ...string) commandResult {
		return runConch(timeoutContext(t, time.Minute), "", nil, append([]string{"members", "recover", "--data-dir", n3.Data}, flags...)...)
	}
	refused := func(reason string, flags ...string) {
		t.Helper()
		if o := recoverN3(flags...); o.code != 1 || !strings.Contains(o.errors, reason) {
			t.Fatalf("conch members recover %v exited with code %d and printed %q, want 1 and a message that contains %q",
				flags, o.code, o.errors, reason)
		}
	}
	waitFor(t, "a leader without n3", func() bool {
		return runConch(timeoutContext(t, time.Minute), "", nil, "kv", "put", "k", "v",
			"--credential-file", ca.filePath("admin.token"), trust, endpointsFlag(c)).code == 0
	})
	refused("still has a quorum", trust)
	refused("cannot be asked")

	// The data directories of older versions have no client addresses.
	must(t, os.Rename(addresses, addresses+".away"))
	refused("n1 is running at "+n1.Peer, trust)
	refused("still has a quorum", trust, "--endpoints", n2.Endpoint)
	must(t, os.Rename(addresses+".away", addresses))

	must(t, n1.Kill())
	must(t, n2.Signal(syscall.SIGSTOP))
	refused(n2.Endpoint+" accepts connections, but cannot be asked", trust, "--timeout=5s")
	must(t, n2.Signal(syscall.SIGCONT))
	must(t, recoverN3(trust).err()) // n1 is down, and n2 has no leader

	must(t, os.RemoveAll(filepath.Join(n3.Data, "before-recovery")))
	refused("cannot be asked", "--endpoints", n2.Endpoint)
	must(t, recoverN3("--endpoints", n2.Endpoint, "--force").err())
}

// newTestCA returns a CA whose certificate is the file ca.crt.
func newTestCA(t *testing.T) *testCA {
	ca := &testCA{t: t, dir: t.TempDir()}
	ca.signCertificate("ca", x509.Certificate{
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
		NotAfter:              time.Now().AddDate(1, 0, 0),
	})
	return ca
}

// signNode writes a certificate for a node on the loopback address, which is valid for a week.
func (a *testCA) signNode(name string) {
	a.signCertificate(name, x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotAfter: time.Now().AddDate(0, 0, 7)})
}

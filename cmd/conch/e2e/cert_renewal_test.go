package e2e

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

// testCA signs the certificates of a cluster, and writes the certificates to files.
type testCA struct {
	t    *testing.T
	dir  string
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// signCertificate writes the files name.crt and name.key.
func (a *testCA) signCertificate(name string, template x509.Certificate) {
	a.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	template.SerialNumber, template.NotBefore = big.NewInt(time.Now().UnixNano()), time.Now().Add(-time.Hour)
	if a.cert == nil {
		a.cert, a.key = &template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, &template, a.cert, &key.PublicKey, a.key)
	if err != nil {
		a.t.Fatal(err)
	}
	keyDER, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		a.t.Fatal(err)
	}
	for file, block := range map[string]*pem.Block{
		".crt": {Type: "CERTIFICATE", Bytes: der}, ".key": {Type: "EC PRIVATE KEY", Bytes: keyDER},
	} {
		if err := os.WriteFile(filepath.Join(a.dir, name+file), pem.EncodeToMemory(block), 0o600); err != nil {
			a.t.Fatal(err)
		}
	}
}

func (a *testCA) filePath(name string) string { return filepath.Join(a.dir, name) }

// TestRenewedCertificatesTakeEffectWithoutRestart checks that certificates that are replaced on disk in time can expire without a
// restart and without any disruption.
func TestRenewedCertificatesTakeEffectWithoutRestart(t *testing.T) {
	tier.Require(t, tier.CI, "waits for a certificate to expire")
	t.Parallel()
	const valid = 6 * time.Second
	const renewalMargin = 3 * time.Second // A node reads its certificate files every 2 s.
	ca := &testCA{t: t, dir: t.TempDir()}
	ca.signCertificate("ca", x509.Certificate{
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
		NotAfter:              time.Now().Add(time.Hour),
	})
	node := func(end time.Time) x509.Certificate {
		return x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotAfter: end}
	}
	expires := time.Now().Add(valid)
	ca.signCertificate("node", node(expires))
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: t.TempDir(), Args: []string{
		"--cert", ca.filePath("node.crt"), "--key", ca.filePath("node.key"), "--cacert", ca.filePath("ca.crt"),
	}})
	if err != nil {
		t.Fatal(err)
	}
	closeAtCleanup(t, c)
	waitForLogs := func(message string) {
		t.Helper()
		for _, n := range c.Nodes() {
			waitFor(t, fmt.Sprintf("%s to log %q", n.Name, message), func() bool {
				log, err := os.ReadFile(n.LogFile)
				must(t, err)
				return strings.Contains(string(log), message)
			})
		}
	}

	// The nodes normally connect with the first certificate. On a machine that is too slow for that,
	// they only load it, and connect after the renewal.
	beforeRenewal, cancel := context.WithDeadline(t.Context(), expires.Add(-renewalMargin))
	defer cancel()
	for _, n := range c.Nodes() {
		must(t, n.Start())
	}
	if err := c.Launch(beforeRenewal); !errors.Is(err, context.DeadlineExceeded) {
		must(t, err)
	}
	waitForLogs("node certificate") // It "expires soon" or "has expired".
	ca.signCertificate("node", node(time.Now().Add(time.Hour)))
	waitForLogs("certificates reloaded")
	must(t, c.Launch(timeoutContext(t, time.Minute)))
	waitFor(t, "the first certificate to expire", func() bool { return time.Now().After(expires) })

	n := c.Nodes()[2]
	if err := n.Kill(); err != nil {
		t.Fatal(err)
	}
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	if err := n.Ready(timeoutContext(t, 30*time.Second)); err != nil {
		t.Errorf("a node that was restarted after the first certificate expired did not become ready: %v", err)
	}
	waitForSuccess(t, "three healthy nodes", func() error {
		got := runConch(timeoutContext(t, 30*time.Second), "", nil, "status", endpointsFlag(c), "--cacert", ca.filePath("ca.crt"))
		if got.code != 0 || !strings.Contains(got.out, "3 of 3 nodes healthy") ||
			!strings.Contains(got.out, "certificates are valid until") {
			return fmt.Errorf("conch status returned %+v, want exit code 0, 3 healthy nodes and the certificates' expiry", got)
		}
		return nil
	})
}

// TestNodeSurvivesSIGHUPAndClosedOutput checks that a node survives SIGHUP and the exit of the processes that read its output.
func TestNodeSurvivesSIGHUPAndClosedOutput(t *testing.T) {
	tier.Require(t, tier.CI, "starts real nodes")
	requireShell(t)
	t.Parallel()
	c := prepareCluster(t) // only needed for its ports
	address := c.Endpoints()[0]
	node := exec.CommandContext(timeoutContext(t, time.Minute), binary, "serve", "--data-dir", t.TempDir(), "--listen-client", address,
		"--listen-peer", c.Endpoints()[1], "--log-level", "debug")
	out, err := node.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	log, err := node.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	if line, err := bufio.NewReader(out).ReadString('\n'); err != nil || line != "ready "+address+"\n" {
		t.Fatalf("the node's first line is %q with read error %v, want \"ready %s\" and no error", line, err, address)
	}
	for _, pipe := range []io.Closer{out, log} {
		if err := pipe.Close(); err != nil {
			t.Fatal(err)
		}
	}
	for range 3 { // The node logs each signal.
		if err := node.Process.Signal(syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		got := runConch(timeoutContext(t, 30*time.Second), t.TempDir(), nil, "lock", "a", "--endpoints", address, "--", "true")
		if got.code != 0 {
			t.Fatalf("after the node's SIGHUP, conch lock exited with code %d, want 0: %s", got.code, got.errors)
		}
	}
	if err := node.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := node.Wait(); err != nil {
		t.Errorf("after SIGTERM, the node ended with %v, want exit code 0", err)
	}
}

// TestLockReturnsCommandExitCodeWhenStderrIsClosed checks that conch still returns its command's exit code if it prints a message while
// nobody reads its standard error.
func TestLockReturnsCommandExitCodeWhenStderrIsClosed(t *testing.T) {
	tier.Require(t, tier.CI, "starts real nodes")
	requireShell(t)
	t.Parallel()
	c := startCluster(t)
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer write.Close()
	if err := read.Close(); err != nil {
		t.Fatal(err)
	}
	lock := exec.CommandContext(timeoutContext(t, time.Minute), binary, "lock", "a", endpointsFlag(c),
		"--", "sh", "-c", "sleep 60 & exit 3")
	lock.Stderr = write
	_ = lock.Run()
	if shellStatus(lock.ProcessState) != 3 {
		t.Errorf("conch lock exited with code %d, want the command's exit code 3", shellStatus(lock.ProcessState))
	}
}

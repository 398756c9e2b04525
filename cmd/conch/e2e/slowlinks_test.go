//go:build linux

package e2e

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
	"github.com/conch-lock/conch/testkit/wan"
)

// largeValue returns 1.4 MB that cannot be compressed.
func largeValue() []byte {
	value := make([]byte, 1_400_000)
	_, _ = rand.Read(value) // This never fails.
	return value
}

// enableTLS gives every node a certificate, and makes the commands trust it. The nodes must not be running.
func (s *siteCluster) enableTLS() {
	s.t.Helper()
	create := "certs create --dir certs"
	for site, n := range s.Nodes() {
		create += fmt.Sprintf(" --node %s=%s", n.Name, s.network.Address(site))
	}
	s.mustRun("%s", create)
	ca := "CONCH_CACERT=" + filepath.Join(s.dir, "certs", "nodes-ca.pem")
	for _, n := range s.Nodes() {
		own := filepath.Join(s.dir, "certs", n.Name)
		n.Env = append(n.Env, "CONCH_CERT="+own+".pem", "CONCH_KEY="+own+".key", ca)
	}
	s.env = append(s.env, ca)
}

func countInLog(t *testing.T, n *cluster.Node, text string) int {
	t.Helper()
	log, err := os.ReadFile(n.LogFile)
	must(t, err)
	return bytes.Count(log, []byte(text))
}

// TestLargeWritesOnSlowLinksCauseNoLeaderChangeOrLockLoss writes the largest value from every site, with TLS, authentication and
// default timeouts, while every site holds a lock in that cell and in another.
func TestLargeWritesOnSlowLinksCauseNoLeaderChangeOrLockLoss(t *testing.T) {
	tier.Require(t, tier.Nodes, "needs an idle machine, because any pause causes an election")
	testenv.RequireIdle(t, "holders must keep locks with the default TTL")
	s := prepareSites(t, 3, wan.Link{Latency: 75 * time.Millisecond, BitsPerSecond: 10e6, Loss: 0.001})
	s.enableTLS()
	s.startNodes(s.Nodes()...)
	s.retryUntilAccepted("status --check")
	enable := s.commandAt(0, "auth", "enable", "--out", "default.token", "--data-dir", s.Nodes()[0].Data)
	enable.Env = append(enable.Env, "CONCH_ENDPOINTS=")
	if err := enable.Run(); err != nil {
		t.Fatalf("conch auth enable failed: %v: %s", err, enable.Stderr)
	}
	s.env = append(s.env, "CONCH_CREDENTIAL_FILE=default.token")
	s.mustRun("cells create team --quota 16MiB --out team.token")
	s.retryUntilAccepted("status --check")

	holders := map[string]<-chan error{}
	for site := range s.Nodes() {
		for _, cell := range []string{"default", "team"} {
			name := fmt.Sprint(cell, site)
			holders[name] = s.startInBackground(s.commandAt(site, "--cell", cell, "--credential-file", cell+".token", "lock", name, "--",
				"sh", "-c", "touch "+name+"; until [ -e done ]; do sleep 0.2; done"))
			waitForSuccess(t, "the holder "+name, func() error {
				_, err := os.Stat(filepath.Join(s.dir, name))
				return err
			})
		}
	}
	leaderChanges := func() (count int) {
		for _, n := range s.Nodes() {
			count += countInLog(t, n, "leader changed")
		}
		return count
	}
	before := leaderChanges()
	for site := range s.Nodes() {
		value := largeValue()
		put := s.commandAt(site, "kv", "put", "large", "-")
		put.Stdin = bytes.NewReader(value)
		if err := put.Run(); err != nil {
			t.Errorf("the write at site %d failed: %v: %s", site, err, put.Stderr)
		}
		if got := s.mustRun("kv get large"); !strings.HasPrefix(got, string(value)) {
			t.Errorf("after the write at site %d, conch kv get printed %d bytes that do not begin with the %d bytes written",
				site, len(got), len(value))
		}
	}
	if got := leaderChanges() - before; got != 0 {
		t.Errorf("the nodes logged %d leader changes, want none", got)
	}
	must(t, os.WriteFile(filepath.Join(s.dir, "done"), nil, 0o600))
	for name, result := range holders {
		if err := mustReceive(t, "the end of holder "+name, result); err != nil {
			t.Errorf("the holder %s ended with %v, want it to keep its lock", name, err)
		}
	}
}

func TestLargeWriteThatDelaysKeepAlivesIsLogged(t *testing.T) {
	tier.Require(t, tier.Nodes, "sends a large value over a slow link")
	testenv.RequireSpareCPU(t, "the holder must keep a lock with a TTL of 5 s")
	s := prepareSites(t, 3, wan.Link{Latency: 10 * time.Millisecond, BitsPerSecond: 5e6})
	s.startNodes(s.Nodes()...)
	s.retryUntilAccepted("status --check")
	s.startInBackground(s.commandAt(0, "lock", "job", "--ttl", "5s", "--", "sleep", "600"))
	s.waitUntil("the holder", func() bool { return strings.Contains(s.runCommand("locks show job").out, "held") })
	_, err := s.dialCell("default").Put(timeoutContext(t, time.Minute), "large", largeValue())
	must(t, err)
	warnings := 0
	s.waitUntil("a warning about the large write", func() bool {
		for _, n := range s.Nodes() {
			warnings += countInLog(t, n, "a large write delayed the keep-alives of its cell")
		}
		return warnings > 0
	})
}

// TestLargeWritesReplicateBetweenReleasedAndCurrentNodes replicates large values in both directions between two versions.
func TestLargeWritesReplicateBetweenReleasedAndCurrentNodes(t *testing.T) {
	tier.Require(t, tier.Upgrades, "replicates large values between two versions")
	r := released.Newest()
	old := r.NeedProgram(t)
	s := prepareSites(t, 3, wan.Link{Latency: 15 * time.Millisecond})
	t.Parallel()
	s.Nodes()[2].Binary = old
	for _, n := range s.Nodes()[:2] { // A new cluster otherwise begins at the level of its first leader.
		n.Env = append(n.Env, fmt.Sprint("CONCH_MAX_LEVEL=", r.Level))
	}
	s.startNodes(s.Nodes()...)
	for _, n := range s.Nodes() {
		awaitCellLevel(t, n, "default", r.Level, anyReason)
	}
	for _, leader := range []string{"n1", "n3"} {
		s.retryUntilAccepted("leader transfer %s", leader)
		for site := range s.Nodes() {
			put := s.commandAt(site, "--timeout", "1m", "kv", "put", "large", "-")
			put.Stdin = bytes.NewReader(largeValue())
			if err := put.Run(); err != nil {
				t.Fatalf("with the leader %s, the write at site %d failed: %v: %s", leader, site, err, put.Stderr)
			}
		}
	}
	s.waitUntil("equal states", func() bool { return strings.Contains(s.runCommand("hash").out, "all equal") })
	for _, n := range s.Nodes() {
		if got := countInLog(t, n, "unknown method") + countInLog(t, n, "connection from peer closed"); got != 0 {
			t.Errorf("%s has logged %d rejected peer connections, want none", n.Name, got)
		}
	}
}

// farLink is twice the supported distance. With TLS, a probe over it takes 1.2 s.
var farLink = wan.Link{Latency: 150 * time.Millisecond}

func TestSecondNodeRestoredFromSameBackupRefusesToStartDespiteSlowLink(t *testing.T) {
	tier.Require(t, tier.CI, "restores a backup at two sites")
	s := prepareSites(t, 3, wan.Link{})
	t.Parallel()
	s.enableTLS()
	s.startNodes(s.Nodes()...)
	s.mustRun("snapshot save --all-cells backup")
	must(t, s.KillAll())
	s.setLinksOf(1, farLink)
	for _, n := range s.Nodes()[:2] {
		n.Data = filepath.Join(t.TempDir(), "restored")
		s.mustRun("snapshot restore backup --data-dir %s --name %s --peer %s", n.Data, n.Name, n.Peer)
	}
	s.startNodes(s.Nodes()[0])
	checkStopsAtStartup(t, s.Nodes()[1], "belongs to a separate cluster")
}

func TestClonedNodeRefusesToStartDespiteSlowLink(t *testing.T) {
	tier.Require(t, tier.CI, "starts a copy of a node at a fourth site")
	s := prepareSites(t, 4, wan.Link{})
	t.Parallel()
	s.enableTLS()
	original, clone := s.Nodes()[2], s.Nodes()[3]
	s.startNodes(s.Nodes()[:3]...)
	s.retryUntilAccepted("status --check")
	must(t, original.Kill())
	must(t, exec.CommandContext(t.Context(), "cp", "-a", original.Data, clone.Data).Run())
	s.startNodes(original)
	s.retryUntilAccepted("status --check")
	s.setLinksOf(3, farLink)
	clone.Name, clone.Env = original.Name, append(original.Env, "CONCH_ADVERTISE_PEER="+original.Peer)
	checkStopsAtStartup(t, clone, "running with a copy of this data directory")
	s.retryUntilAccepted("status --check")
}

// checkStopsAtStartup starts a node, and checks that it exits with the given reason.
func checkStopsAtStartup(t *testing.T, n *cluster.Node, reason string) {
	t.Helper()
	must(t, n.Start())
	if err := n.Ready(timeoutContext(t, time.Minute)); err == nil {
		t.Fatalf("%s serves requests, want it to stop with %q", n.Name, reason)
	}
	checkStderr(t, n, reason)
}

//go:build linux

package e2e

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestOKToStopAndStatusCheckConsiderQuorumOfEveryCell checks that an operator who trusts the exit codes never causes a cell to lose its
// quorum, and that a broken cell blocks no repair.
func TestOKToStopAndStatusCheckConsiderQuorumOfEveryCell(t *testing.T) {
	tier.Require(t, tier.CI, "replaces and stops nodes")
	t.Parallel()
	f := newMultiCellCluster(t, cluster.Config{})
	f.retryUntilAccepted("cells create team --quota 16MiB")
	f.mustRun("cells create solo --quota 16MiB --on n3")
	f.retryUntilAccepted("status --check")
	expect := func(command string, code int, text string) {
		t.Helper()
		if o := f.runCommand("%s", command); o.code != code || !strings.Contains(o.out+o.errors, text) {
			t.Fatalf("conch %s exited with code %d, want %d and output that contains %q; it printed:\n%s%s",
				command, o.code, code, text, o.out, o.errors)
		}
	}
	f.retryUntilAccepted("members ok-to-stop n3")
	if o := f.runCommand("members ok-to-stop n3"); !strings.Contains(o.out, "while n3 is down: solo") {
		t.Fatalf("conch members ok-to-stop n3 printed %q, want it to contain \"while n3 is down: solo\"; stderr: %s", o.out, o.errors)
	}
	expect("members ok-to-stop n9", 1, "no node")

	n3 := f.nodeNamed("n3")
	must(t, n3.Kill())
	expect("members ok-to-stop n2", 1, "cell team")
	expect("status --check", 1, "cell solo has lost quorum")
	must(t, os.RemoveAll(n3.Data))
	must(t, n3.Start())
	expect("members replace n3 --force", 0, "were skipped: solo")

	must(t, f.nodeNamed("n2").Kill()) // Kill n2 immediately, so that the cell team depends on its new replica.
	f.mustRun("--cell team kv put after 1")
	must(t, n3.Kill())
	f.waitUntil("the loss of quorum", func() bool {
		return strings.Contains(f.runCommand("members ok-to-stop n1").out, "already lost quorum: default, solo, team")
	})
	expect("members ok-to-stop n1", 0, "n1 can be stopped")
}

// TestOKToStopAsksOtherMembersWhenItsEndpointIsPartitioned checks that the check needs only one endpoint and the reader role, even if
// that endpoint is partitioned and has just been restarted.
func TestOKToStopAsksOtherMembersWhenItsEndpointIsPartitioned(t *testing.T) {
	tier.Require(t, tier.CI, "restarts and stops nodes")
	t.Parallel()
	f := newMultiCellCluster(t, cluster.Config{})
	n1, n2, n3 := f.nodeNamed("n1"), f.nodeNamed("n2"), f.nodeNamed("n3")
	f.retryUntilAccepted("auth enable --out admin.token")
	f.mustRun("auth grant add reader viewer --credential-file admin.token")
	f.mustRun("auth credential create viewer --out reader.token --credential-file admin.token")
	expect := func(node string, code int, text string) {
		t.Helper()
		f.waitUntil(fmt.Sprintf("conch members ok-to-stop %s to exit with code %d and %q", node, code, text), func() bool {
			o := f.runCommand("members ok-to-stop %s --endpoints %s --credential-file reader.token", node, n1.Endpoint)
			if o.code == 0 && code != 0 {
				t.Fatalf("conch members ok-to-stop %s exited with code 0, want %d: %s", node, code, o.out)
			}
			return o.code == code && strings.Contains(o.out, text)
		})
	}
	expect("n2", 0, "n2 can be stopped")

	awaitStoredAddresses(t, n1, n2, n3)
	must(t, n1.Kill())
	ca := newTestCA(t) // the other nodes use no TLS
	ca.signNode("n1")
	n1.Env = []string{
		"CONCH_PEER_CERT=" + ca.filePath("n1.crt"), "CONCH_PEER_KEY=" + ca.filePath("n1.key"), "CONCH_PEER_CACERT=" + ca.filePath("ca.crt"),
	}
	must(t, n1.Start())
	expect("n1", 0, "n1 can be stopped")
	expect("n2", 1, "do not stop n2")

	must(t, n2.Signal(syscall.SIGSTOP))
	must(t, n3.Signal(syscall.SIGSTOP))
	expect("n2", 1, "may have a quorum on n2, n3")

	must(t, n2.Kill())
	must(t, n3.Kill())
	expect("n1", 0, "already lost quorum: default")
}

// A learner still names its last leader after the quorum is lost, and must nevertheless answer the check.
func TestOKToStopOnOutOfSyncLearnerReportsQuorumLoss(t *testing.T) {
	tier.Require(t, tier.CI, "stops nodes")
	t.Parallel()
	f := newMultiCellCluster(t, cluster.Config{Nodes: 4})
	learner := f.nodeNamed("n4").Endpoint
	f.retryUntilAccepted("members ok-to-stop n1 --endpoints %s", learner)
	for _, name := range []string{"n1", "n2", "n3"} {
		must(t, f.nodeNamed(name).Kill())
	}
	f.waitUntil("the learner to be stale", func() bool {
		return strings.Contains(f.runCommand("kv get k --timeout 1s --endpoints %s", learner).errors, "out of sync")
	})
	f.waitUntil("the confirmation of the lost quorum", func() bool {
		o := f.runCommand("members ok-to-stop n4 --timeout 20s --endpoints %s", learner)
		return o.code == 0 && strings.Contains(o.out, "already lost quorum: default")
	})
}

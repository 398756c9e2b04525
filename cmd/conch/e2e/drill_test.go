//go:build linux

package e2e

import (
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestFireDrillCommandsProduceDocumentedOutput runs the commands of docs/drill.md in one shell, and compares their output
// with the page. The cluster starts on the newest release.
func TestFireDrillCommandsProduceDocumentedOutput(t *testing.T) {
	tier.Require(t, tier.Nodes, "runs the whole drill, with an upgrade from the latest release")
	t.Parallel()
	testenv.RequireRoot(t, "the fire drill mounts a small disk")
	requireShell(t)
	programs.Require(t, "bash", "openssl")
	dir := t.TempDir()
	var nodes []*cluster.Node
	for _, name := range []string{"n1", "n2", "n3"} {
		nodes = append(nodes, &cluster.Node{Name: name, LogFile: filepath.Join(dir, "drill", name+".log")})
	}
	t.Cleanup(func() {
		checkNoCrashes(t, nodes)
		_ = unix.Unmount(filepath.Join(dir, "drill", "n3"), unix.MNT_DETACH) // it is not mounted if the drill ended early
	})
	runInShell(t, dir, []string{pathWithConch(t), "OLD=" + released.Newest().NeedProgram(t)}, "", readDrillSteps(t))
}

// readDrillSteps reads the steps from docs/drill.md.
func readDrillSteps(t *testing.T) (steps []exampleStep) {
	t.Helper()
	subnet := newLoopbackSubnet(t)
	for _, p := range markdownPages(t, repository) {
		for _, e := range p.Examples {
			if e.Reason == "TestFireDrillCommandsProduceDocumentedOutput runs it" {
				steps = append(steps, exampleStep{example: e, commands: subnet.rewriteAddresses(e.Text)})
			}
		}
	}
	if len(steps) < 8 {
		t.Fatalf("the fire drill has %d steps, want at least 8", len(steps))
	}
	return steps
}

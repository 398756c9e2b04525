//go:build linux

package e2e

import (
	"os"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestRecoveredCellKeepsDataAndItsOldReplicasCannotServe recovers one cell while default is healthy. Its lost replicas then return with
// their old data.
func TestRecoveredCellKeepsDataAndItsOldReplicasCannotServe(t *testing.T) {
	tier.Require(t, tier.CI, "runs five nodes")
	t.Parallel()
	f := newMultiCellCluster(t, cluster.Config{Nodes: 5})
	n3, n4, n5 := f.nodeNamed("n3"), f.nodeNamed("n4"), f.nodeNamed("n5")
	f.retryUntilAccepted("cells create team --quota 16MiB --on n3,n4,n5")
	f.waitCellsHealthy("team")
	f.mustRun("--cell team kv put kept before")
	f.mustRun("--cell team kv get kept --endpoints %s", n3.Endpoint)
	first := f.dialCell("default", f.nodeNamed("n1"))
	unaffected := f.holdLock(first, "job")

	// 1. A cell with a quorum is not recovered.
	must(t, n3.Kill())
	f.waitUntil("a leader without n3", func() bool {
		leader := f.listCells()["team"].Leader
		return leader != "" && leader != "n3"
	})
	o := f.runCommand("--cell team members recover --data-dir %s", n3.Data)
	if o.code == 0 || !strings.Contains(o.errors, "still has a quorum") {
		t.Fatalf("conch members recover of a cell with a quorum exited with code %d and printed %q, want a failure with %q",
			o.code, o.errors, "still has a quorum")
	}
	f.mustRun("--cell team kv put lost unseen")
	old := f.holdLock(f.dialCell("team", n4), "job").Token()

	// 2. Without a quorum, the cell is recovered. Its new tokens exceed even the tokens that the survivor has never seen.
	must(t, n4.Kill())
	must(t, n5.Kill())
	f.mustRun("--cell team members recover --data-dir %s", n3.Data)
	f.startNodes(n3)
	team := f.dialCell("team", n3)
	held := f.holdLock(team, "job")
	if held.Token() <= old {
		t.Errorf("the recovered cell issued token %v, want more than %v", held.Token(), old)
	}
	f.waitUntil("new replicas in place of the lost ones", func() bool {
		return strings.Count(f.runCommand("--cell team members ls --endpoints %s", n3.Endpoint).out, "\nn") == 3
	})

	// 3. The old replicas are a majority of the old cell, but never serve it, even while the survivor is down.
	must(t, n3.Kill())
	f.startNodes(n4, n5)
	if o := f.runCommand("--cell team kv get lost --timeout 3s --endpoints %s,%s", n4.Endpoint, n5.Endpoint); o.code == 0 {
		t.Fatalf("a read from the old replicas succeeded and printed %q, want a failure", o.out)
	}
	f.startNodes(n3)
	f.waitCellsHealthy("team")
	if got := f.mustRun("--cell team kv get kept --raw --endpoints %s", n5.Endpoint); got != "before" {
		t.Errorf("the key \"kept\" in the recovered cell has the value %q, want \"before\"", got)
	}
	f.checkHeld(team, held)
	f.checkHeld(first, unaffected)
}

// TestStepsPrintedByMembersRecoverRestoreAllCellsFromOneNode follows the printed steps after two of three nodes are lost, and ends with
// three voters in both cells.
func TestStepsPrintedByMembersRecoverRestoreAllCellsFromOneNode(t *testing.T) {
	tier.Require(t, tier.Storage, "replaces two nodes")
	t.Parallel()
	f := newMultiCellCluster(t, cluster.Config{})
	n1, lost := f.nodeNamed("n1"), f.Nodes()[1:]
	f.mustRun("cells create team --quota 16MiB")
	f.mustRun("--cell team kv put kept before")
	f.waitCellsHealthy("team")
	for _, n := range f.Nodes() {
		must(t, n.Kill())
	}
	steps := f.mustRun("members recover --data-dir %s", n1.Data)
	_, command, found := strings.Cut(steps, "   conch ")
	command, _, _ = strings.Cut(command, "#")
	if !found || !strings.Contains(command, "--cell team") {
		t.Fatalf("conch members recover printed the first command %q, want a command with --cell team; its output is:\n%s", command, steps)
	}
	f.mustRun("%s", command)
	f.startNodes(n1)
	for _, n := range lost {
		must(t, os.RemoveAll(n.Data))
		must(t, n.Start())
		f.mustRun("members replace %s --force --endpoints %s", n.Name, n1.Endpoint)
	}
	if got := f.mustRun("members ls -o json"); strings.Count(got, `"learner":false`) != 3 {
		t.Fatalf("conch members ls lists %d voters, want 3:\n%s", strings.Count(got, `"learner":false`), got)
	}
	f.waitCellsHealthy("default", "team")
	must(t, n1.Kill())
	f.retryUntilAccepted("kv put after recovery")
	if got := f.mustRun("--cell team kv get kept --raw"); got != "before" {
		t.Errorf("the key \"kept\" in the recovered cell has the value %q, want \"before\"", got)
	}
}

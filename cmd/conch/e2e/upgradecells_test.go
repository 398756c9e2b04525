package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
)

// The cells of an upgrade, in addition to default.
const (
	loadedCell   = "loaded"   // created by the release on all nodes; has clients throughout
	singleCell   = "single"   // created by the release on n2 alone
	mixedCell    = "mixed"    // created while the nodes run both versions
	restoredCell = "restored" // created from a backup while the nodes run both versions
)

// upgradeCells checks the additional cells of a cluster during a rolling upgrade.
type upgradeCells struct {
	t       *testing.T
	cluster *cluster.Cluster
}

// newUpgradeCells creates the first cells with the released binary.
func newUpgradeCells(t *testing.T, c *cluster.Cluster) *upgradeCells {
	t.Helper()
	old, n2 := released.Newest().NeedProgram(t), c.Nodes()[1]
	mustRun(t, old, n2, "cells create "+loadedCell)
	mustRun(t, old, n2, "cells create "+singleCell+" --on n2")
	mustRun(t, old, n2, "--cell "+singleCell+" kv put origin release")
	return &upgradeCells{t, c}
}

// checkMixed runs while n1 and n2 are upgraded and n3 is not. New cells must work on all three nodes. No cell's level may
// rise, even if the cell's only node is upgraded.
func (u *upgradeCells) checkMixed() {
	t, n2 := u.t, u.cluster.Nodes()[1]
	t.Helper()
	backup := filepath.Join(t.TempDir(), "backup")
	mustRun(t, binary, n2, "--cell "+singleCell+" snapshot save", backup)
	mustRun(t, binary, n2, "cells create "+restoredCell+" --from", backup)
	mustRun(t, binary, n2, "cells create "+mixedCell)
	mustRun(t, binary, n2, "--cell "+mixedCell+" kv put origin release")
	waits := ""
	if _, newest := coordinator.Levels(); released.Newest().Level < newest {
		waits = "n3 runs an older version"
	}
	u.checkAll(released.Newest().Level, waits)
}

// checkAll waits until every cell is at a level, and checks that its replicas agree and have their data.
func (u *upgradeCells) checkAll(level int, waits string) {
	t, n2 := u.t, u.cluster.Nodes()[1]
	t.Helper()
	for _, cell := range []string{loadedCell, mixedCell, restoredCell} {
		awaitCellLevel(t, n2, cell, level, waits)
		checkSameState(t, u.cluster, dialCell(t, u.cluster, cell))
	}
	if waits != "" {
		waits = fmt.Sprintf("cell default is at feature level %d", level)
	}
	awaitCellLevel(t, n2, singleCell, level, waits)
	for _, cell := range []string{singleCell, mixedCell, restoredCell} {
		if got := mustRun(t, binary, n2, "--cell "+cell+" kv get origin --raw"); got != "release" {
			t.Errorf("the key \"origin\" in cell %s has the value %q, want %q", cell, got, "release")
		}
	}
}

// mustRun runs a command that must succeed against a node, and returns its standard output.
func mustRun(t *testing.T, program string, n *cluster.Node, words string, more ...string) string {
	t.Helper()
	args := append(strings.Fields(words), more...)
	var stderr strings.Builder
	cmd := exec.CommandContext(timeoutContext(t, time.Minute), program, args...)
	cmd.Env, cmd.Stderr = append(cmd.Environ(), "CONCH_ENDPOINTS="+n.Endpoint, "CONCH_TIMEOUT=2m"), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("conch %s failed: %v: %s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return string(out)
}

// dialCell returns a client of one cell, which is closed at the end of the test.
func dialCell(t *testing.T, c *cluster.Cluster, cell string) *sdk.Client {
	t.Helper()
	client, err := c.Dial(timeoutContext(t, 10*time.Second), sdk.Config{Cell: cell, Name: "e2e"})
	must(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

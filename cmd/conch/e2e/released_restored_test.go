//go:build linux

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

// recordRestoredCell stores a data directory that the release has restored, and that no node has used. It returns the cluster's name.
func recordRestoredCell(r *recording) any {
	const name = "prod"
	n, u := startSingleNode(r.t, r.newCluster(1, "--cluster", name))
	backup := filepath.Join(r.t.TempDir(), "backup")
	u.expectCode(0, "kv put rate 19")
	u.expectCode(0, "snapshot save", backup)
	must(r.t, n.Kill())
	must(r.t, os.RemoveAll(n.Data))
	u.expectCode(0, "snapshot restore --cluster "+name+" --name n1 --peer "+n.Peer+" --data-dir", n.Data, backup)
	return name
}

// TestCellRestoredByReleaseKeepsItsClusterNameAndWait checks that today's binary reads the mark of a restored cell. conch join needs the
// cluster's name from the mark, and the cell must not serve before earlier lock holders have stopped.
func TestCellRestoredByReleaseKeepsItsClusterNameAndWait(t *testing.T) {
	tier.Require(t, tier.CI, "waits until a restored cell serves")
	t.Parallel()
	forEachStoredRelease(t, "restored", func(s *storedData, name string) {
		t, c := s.t, s.newCluster(1, "--cluster", name)
		n := c.Nodes()[0]
		n.WaitsAfterRestore = true
		info, err := coordinator.DescribeDataDir(n.Data)
		must(t, err)
		if got := info.RestoredCluster; got != name {
			t.Errorf("the restored directory names the cluster %q, want %q", got, name)
		}
		start := time.Now()
		must(t, n.Start())
		if got := strings.TrimSpace(mustRun(t, binary, n, "kv get rate --raw")); got != "19" {
			t.Errorf("conch kv get printed %q, want the value 19", got)
		}
		if waited := time.Since(start); waited < coordinator.RestoreWait {
			t.Errorf("the restored cell served a client after %v, want at least %v", waited, coordinator.RestoreWait)
		}
	})
}

// restore has today's binary restore a backup of the scenario into a new data directory for a stopped node.
func (s *storedData) restore(n *cluster.Node, backup string) {
	s.t.Helper()
	n.Data = s.path("restored")
	mustRun(s.t, binary, n, "snapshot restore --name n1 --peer "+n.Peer+" --data-dir", n.Data, s.path(backup))
}

// createCellFromBackup runs conch cells create --from. It stops the command once the cell exists, and skips the cell's wait.
func createCellFromBackup(t *testing.T, n *cluster.Node, cell, backup string) {
	t.Helper()
	cmd := exec.Command(binary, "cells", "create", cell, "--from", backup, "--endpoints", n.Endpoint, "--timeout", "2m")
	var stderr strings.Builder
	cmd.Stderr = &stderr
	must(t, cmd.Start())
	defer func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // The caller checks the cell's data.
		if t.Failed() {
			t.Logf("%v printed:\n%s", cmd, &stderr)
		}
	}()
	skipRestoreWait(t, n, cell)
}

// skipRestoreWait restarts a node as soon as it has created a cell from a backup. [cluster.Node.Start] removes the cell's wait.
func skipRestoreWait(t *testing.T, n *cluster.Node, cell string) {
	t.Helper()
	waitFor(t, "the restore of cell "+cell, func() bool {
		info, _ := coordinator.DescribeDataDir(n.Data) // A node repeats the restore of a cell that its directory does not list yet.
		return slices.Contains(info.Cells, cell) && strings.Contains(fileText(n.LogFile), "cell "+cell+" was restored")
	})
	must(t, n.Kill())
	must(t, n.Start())
	must(t, n.Ready(timeoutContext(t, time.Minute)))
}

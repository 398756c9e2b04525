//go:build linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestRestoreKeepsRevocationsOfNewestBackupOfSameCluster(t *testing.T) {
	tier.Require(t, tier.CI, "starts real nodes")
	t.Parallel()
	c, err := cluster.New(cluster.Config{Nodes: 1, Binary: binary, Dir: t.TempDir()})
	must(t, err)
	closeAtCleanup(t, c)
	n1 := c.Nodes()[0]
	f := &multiCellCluster{Cluster: c, t: t, dir: t.TempDir(), env: []string{"CONCH_ENDPOINTS=" + n1.Endpoint, "CONCH_TIMEOUT=2m"}}
	must(t, os.Mkdir(filepath.Join(f.dir, "backups"), 0o700))
	const root, team = "--credential-file root ", "--cell team --credential-file admin "
	f.startNodes(n1)
	f.retryUntilAccepted("auth enable --data-dir %s --out root", n1.Data)
	f.retryUntilAccepted(root + "cells create team --quota 16MiB --out admin")
	f.mustRun(root + "snapshot save --all-cells backups/empty")
	for cell, administrator := range map[string]string{"default": root, "team": team} {
		f.mustRun("%skv put orders 42", administrator)
		for _, identity := range []string{"kept", "removed", "blocked"} {
			f.mustRun(administrator+"auth credential create %s --out %s.%[1]s", identity, cell)
			f.mustRun(administrator+"auth grant add client %s", identity)
		}
	}
	f.mustRun(root + "snapshot save --all-cells backups/before")
	f.mustRun(root + "cells admin team --out rotated")
	for _, administrator := range []string{root, "--cell team --credential-file rotated "} {
		f.mustRun("%sauth identity rm removed", administrator)
		f.mustRun("%sauth identity block blocked", administrator)
	}
	f.mustRun(root + "snapshot save --all-cells backups/after")

	// checkAccess reads a key of a restored cell with the tokens of the cell that it was restored from.
	checkAccess := func(cell, source string, keepsRevocations bool) {
		t.Helper()
		read := "--cell " + cell + " --credential-file " + source + ".%s kv get orders"
		f.expectOutput(0, fmt.Sprintf(read, "kept"), "42")
		for _, identity := range []string{"removed", "blocked"} {
			if keepsRevocations {
				f.expectRejected("revoked", read+" --timeout 1s", identity)
			} else {
				f.expectOutput(0, fmt.Sprintf(read, identity), "42")
			}
		}
	}
	listed := []string{"backups/after", "blocked: blocked", "removed: removed the credential"}
	f.expectOutput(0, root+"cells create copy --from backups/before --from-cell team --out copy.admin", listed...)
	checkAccess("copy", "team", true)

	// The newest backup is of a cluster that was restored from an older backup, and so never had the other tokens.
	emptyNode := func() {
		must(t, n1.Kill())
		must(t, os.RemoveAll(n1.Data))
	}
	restore := fmt.Sprintf("snapshot restore --data-dir %s --peer %s ", n1.Data, n1.Peer)
	emptyNode()
	f.mustRun("%sbackups/empty", restore)
	f.startNodes(n1)
	f.mustRun(root + "snapshot save backups/restored")

	listed = append(listed, "backups/restored is not from the same history", "issue a new token: conch cells admin team")
	for flags, texts := range map[string][]string{"": listed, "--ignore-later-backups": nil} {
		emptyNode()
		f.expectOutput(0, restore+"backups/before "+flags, texts...)
		f.startNodes(n1)
		checkAccess("default", "default", flags == "")
		checkAccess("team", "team", flags == "")
	}

	emptyNode()
	requireShell(t)
	piped := exec.CommandContext(timeoutContext(t, time.Minute), "sh", "-c", `"$0" `+restore+"- <backups/before", binary)
	piped.Dir = f.dir
	output, err := piped.CombinedOutput()
	if want := "may miss revocations in later backups"; err != nil || !strings.Contains(string(output), want) {
		t.Errorf("the restore from standard input printed %q with the error %v, want %q and no error", output, err, want)
	}
}

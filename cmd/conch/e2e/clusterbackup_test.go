//go:build linux

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

// expectOutput runs a command, and checks the exit code and that the output contains all texts.
func (f *multiCellCluster) expectOutput(code int, command string, texts ...string) string {
	f.t.Helper()
	o := f.runCommand("%s", command)
	said := o.out + o.errors
	if o.code != code || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(said, text) }) {
		f.t.Fatalf("conch %s exited with code %d, want %d and output that contains each of %q; it printed:\n%s",
			command, o.code, code, texts, said)
	}
	return said
}

// TestClusterIsRestoredFromBackupAfterLosingAllNodes backs up a cluster through a node that hosts only some cells, loses all machines,
// and restores it.
func TestClusterIsRestoredFromBackupAfterLosingAllNodes(t *testing.T) {
	tier.Require(t, tier.Storage, "it starts two clusters of five nodes")
	t.Parallel()
	f := newMultiCellCluster(t, cluster.Config{Nodes: 5})
	n1, n4, n5 := f.nodeNamed("n1"), f.nodeNamed("n4"), f.nodeNamed("n5")
	f.retryUntilAccepted("cells create billing --on n1,n2,n3 --quota 16MiB --history-revisions 77")
	f.mustRun("cells move billing --follow")
	f.retryUntilAccepted("cells create orders --on n4,n5 --quota 32MiB")
	tokens := map[string]uint64{}
	for _, cell := range []string{"default", "billing", "orders"} {
		f.mustRun("--cell %s kv put k %[1]s", cell)
	}
	settings := f.mustRun("--cell billing settings -o json")

	// 1. One file contains all cells. A backup of a single cell names the cells that it leaves out.
	must(t, os.Mkdir(filepath.Join(f.dir, "backups"), 0o700))
	save := fmt.Sprintf("snapshot save --endpoints %s ", n1.Endpoint)
	f.expectOutput(0, save+"backups", "3 cells (default, billing, orders)")
	f.expectOutput(0, "snapshot verify backups", "complete and valid", "orders")
	f.expectOutput(0, "snapshot save --cell default plain", "leaves out billing, orders")
	f.expectOutput(0, "snapshot verify plain", "has only the cell default", "leaves out the cells billing, orders")
	for _, cell := range []string{"default", "billing", "orders"} {
		tokens[cell] = uint64(f.holdLock(f.dialCell(cell), "after the backup").Token())
	}

	// 2. A cell without a quorum is reported.
	must(t, n5.Kill())
	f.expectOutput(1, save+"stale --timeout 3s", "cell orders was saved from a replica")
	must(t, n4.Kill())
	f.expectOutput(1, save+"stale --timeout 3s", "stale was not replaced", "cell orders")
	f.expectOutput(1, save+"partial --timeout 3s", "cell orders is missing")
	f.expectOutput(1, "snapshot verify partial", "cell orders is missing")
	f.expectOutput(0, "snapshot restore partial --data-dir unused", "These cells were not restored: orders")
	f.expectOutput(0, "snapshot restore stale --data-dir unused2 --skip-cells billing",
		"These cells were not restored: billing", "restored cell orders")
	f.expectOutput(1, "snapshot save --all-cells stopped --data-dir "+n4.Data, "2 cells (default, orders)", "cell billing is missing")

	// 3. All machines are lost. The cells serve from the restored node, and return to their nodes.
	for _, n := range f.Nodes() {
		if n.Running() {
			must(t, n.Kill())
		}
		must(t, os.RemoveAll(n.Data))
	}
	f.expectOutput(0, fmt.Sprintf("snapshot restore backups --data-dir %s --name n1 --peer %s", n1.Data, n1.Peer),
		"conch members add n2 ", "conch members add --learner n4 ")
	f.startNodes(n1)
	f.mustRun("--cell orders kv put before joining --endpoints %s", n1.Endpoint)
	for i, n := range f.Nodes()[1:] {
		must(t, n.Start())
		f.mustRun("members add --learner=%t %s %s --endpoints %s", i >= 2, n.Name, n.Peer, n1.Endpoint)
	}
	for cell, nodes := range map[string]string{"default": "n1 n2 n3", "billing": "n1 n2 n3", "orders": "n4 n5"} {
		f.waitUntil("cell "+cell+" to settle on "+nodes, func() bool {
			c := f.listCells()[cell]
			return c.Settled && strings.Join(c.Nodes, " ") == nodes
		})
		if got := f.mustRun("--cell %s kv get k --raw", cell); got != cell {
			t.Errorf("key k in the restored cell %s has the value %q, want %[1]q", cell, got)
		}
		if token := uint64(f.holdLock(f.dialCell(cell), "after the backup").Token()); token <= tokens[cell] {
			t.Errorf("the restored cell %s issued token %d, want more than %d", cell, token, tokens[cell])
		}
	}
	f.waitCellsHealthy("billing", "orders")
	f.expectOutput(0, "--cell orders kv get before", "joining")
	if !f.listCells()["billing"].Follows {
		t.Error("the restored cell billing has Follows = false, want true, as set by conch cells move --follow")
	}

	// 4. A single cell is restored from the same file. Both ways of restoring keep the cell's settings.
	f.retryUntilAccepted("cells create copy --from backups --from-cell billing")
	for _, cell := range []string{"billing", "copy"} {
		var got, want map[string]any
		must(t, json.Unmarshal([]byte(settings), &want))
		must(t, json.Unmarshal([]byte(f.mustRun("--cell %s settings -o json", cell)), &got))
		for _, key := range []string{"quota_bytes", "history_revisions"} {
			if got[key] != want[key] || want[key] == nil {
				t.Errorf("the setting %s of cell %s is %v and was %v before the backup, want it present and unchanged",
					key, cell, got[key], want[key])
			}
		}
	}
}

// TestAllCellsBackupNeedsAdminAndRestoreRevokesTokensOnlyOnRequest checks who may back up a team's cell, and what a restore does to its
// credentials.
func TestAllCellsBackupNeedsAdminAndRestoreRevokesTokensOnlyOnRequest(t *testing.T) {
	tier.Require(t, tier.CI, "starts real nodes")
	t.Parallel()
	c, err := cluster.New(cluster.Config{Nodes: 1, Binary: binary, Dir: t.TempDir()})
	must(t, err)
	closeAtCleanup(t, c)
	n1 := c.Nodes()[0]
	f := &multiCellCluster{Cluster: c, t: t, dir: t.TempDir(), env: []string{"CONCH_ENDPOINTS=" + n1.Endpoint, "CONCH_TIMEOUT=2m"}}
	f.startNodes(n1)
	const root, team, job = "--credential-file root ", "--cell team --credential-file admin ", "--credential-file job "
	f.retryUntilAccepted("auth enable --data-dir %s --out root", n1.Data)
	f.retryUntilAccepted(root + "cells create team --quota 16MiB --out admin")
	f.mustRun(team + "auth credential create job --out job")
	f.mustRun(team + "auth grant add client job")
	f.mustRun(team + "kv put secret 42")

	// 1. The administrator of default saves the cell, the team keeps its token, and both audit logs have the backup.
	f.expectOutput(0, root+"snapshot save --all-cells all", "2 cells")
	f.expectOutput(0, team+"audit -o json", "door/cluster-backup", "authorized in cell default for admin")
	f.waitUntil("the backup in the audit log of default", func() bool {
		return strings.Contains(f.mustRun(root+"audit -o json"), `"reason":"backup"`)
	})
	f.expectOutput(1, root+"--cell team snapshot save plain")
	f.expectOutput(1, "--credential-file admin snapshot save --all-cells denied")

	// 2. Neither the permission to back up the default cell nor a default cell without authentication gives access to the
	// team's cell.
	f.mustRun(root + "auth credential create timer --out timer")
	o := runConch(timeoutContext(t, time.Minute), f.dir, f.env, "--credential-file", "root", "auth", "role",
		"set", "saver", "read snapshots")
	if o.code != 0 {
		t.Fatalf("conch auth role set exited with code %d, want 0: %s", o.code, o.errors)
	}
	f.mustRun(root + "auth grant add saver timer")
	f.expectOutput(1, "--credential-file timer snapshot save --all-cells partial", "cell team is missing")
	f.mustRun(root + "auth disable")
	f.expectOutput(1, "snapshot save --all-cells anonymous", "cell team is missing")
	f.expectOutput(0, root+"snapshot save --all-cells open", "2 cells")
	if o := runConch(
		timeoutContext(t, time.Minute), f.dir, []string{"CONCH_DATA_DIR=" + n1.Data, "CONCH_LISTEN_CLIENT=" + n1.Endpoint},
		"snapshot", "save", "--all-cells", "local",
	); o.code != 0 {
		t.Errorf("a backup through the socket in the data directory exited with code %d, want 0: %s", o.code, o.errors)
	}

	// 3. cells create --from has the warnings and options of a restore.
	f.expectOutput(0, root+"cells create same --from all --from-cell team", "conch --cell same auth credential revoke")
	f.expectOutput(0, job+"--cell same kv get secret", "42")
	f.mustRun(root + "cells create blocked --from all --from-cell team --block job")
	f.expectRejected("revoked", job+"--cell blocked kv get secret --timeout 1s")
	f.mustRun(root + "cells create revoked --from all --from-cell team --revoke-credentials new --out new2")
	f.expectRejected("revoked", job+"--cell revoked kv get secret --timeout 1s")
	f.expectOutput(0, "--credential-file new --cell revoked kv get secret", "42")

	// 4. A restore keeps the team's tokens, unless it revokes all.
	restore := func(flags string, texts ...string) {
		must(t, n1.Kill())
		must(t, os.RemoveAll(n1.Data))
		f.expectOutput(0, fmt.Sprintf("snapshot restore all --data-dir %s --peer %s %s", n1.Data, n1.Peer, flags), texts...)
		f.startNodes(n1)
	}
	restore("", "conch --cell team auth credential revoke")
	f.expectOutput(0, team+"kv get secret", "42")
	restore("--revoke-credentials root2 --quota 64MiB", "conch cells admin team")
	f.expectOutput(0, "--credential-file root2 settings", "64")
	for _, file := range []string{"job", "admin", "root2"} {
		f.expectRejected("revoked", "--cell team --credential-file %s kv get secret --timeout 1s", file)
	}
	f.mustRun("--credential-file root2 cells admin team --out admin2")
	f.expectOutput(0, "--cell team --credential-file admin2 kv get secret", "42")
}

//go:build linux

package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/conch-lock/conch/testkit/tier"
)

// TestSaveWithDefaultFlagsOmitsAndDeletesNothing saves to a file, a pipe and a directory while the environment and the configuration
// file select a cell, and restores the fixed file's backup after a save of the emptied cluster.
func TestSaveWithDefaultFlagsOmitsAndDeletesNothing(t *testing.T) {
	tier.Require(t, tier.CI, "starts real nodes")
	t.Parallel()
	f, n := newSingleNodeCluster(t, binary)
	f.retryUntilAccepted("cells create billing --quota 16MiB")
	f.mustRun("--cell billing kv put rate 19")

	// 1. Only the flag limits a backup to one cell.
	config := filepath.Join(f.dir, "conch.toml")
	must(t, os.WriteFile(config, []byte("cell = 'billing'\n"), 0o600))
	env := f.env
	for _, variable := range []string{"CONCH_CELL=", "CONCH_CELL=default", "CONCH_CELL=billing", "CONCH_CONFIG=" + config} {
		f.env = append([]string{variable}, env...)
		f.expectOutput(0, "snapshot save fixed", "2 cells (default, billing)")
	}
	f.env = env
	must(t, os.WriteFile(filepath.Join(f.dir, "piped"), []byte(f.mustRun("snapshot save -")), 0o600))
	f.expectOutput(0, "snapshot verify piped", "2 cells", "billing")
	f.mustRun("snapshot save --cell billing one")
	f.expectOutput(0, "snapshot verify one", "cell billing")

	// 2. A single save prunes only with --keep.
	must(t, os.Mkdir(filepath.Join(f.dir, "backups"), 0o700))
	const saves = 49 // one more than a schedule keeps
	for range saves {
		f.mustRun("snapshot save backups")
	}
	if got := len(f.listBackups()); got != saves {
		t.Errorf("%d saves without --keep left %d backups, want all", saves, got)
	}
	f.mustRun("snapshot save backups --keep 2")
	if got := len(f.listBackups()); got != 2 {
		t.Errorf("a save with --keep 2 left %d backups, want 2", got)
	}

	// 3. The backups of the emptied cluster leave the earlier one intact.
	f.wipeNode(n)
	f.startNodes(n)
	f.expectOutput(0, "snapshot save fixed", "1 cell (default)", "moved the earlier backup to fixed.before-")
	f.mustRun("snapshot save fixed")
	moved, err := filepath.Glob(filepath.Join(f.dir, "fixed.before-*"))
	if err != nil || len(moved) != 1 {
		t.Fatalf("the moved backups are %v, error %v, want one", moved, err)
	}
	f.wipeNode(n)
	f.mustRun("snapshot restore %s --data-dir %s --peer %s", moved[0], n.Data, n.Peer)
	f.startNodes(n)
	f.expectOutput(0, "--cell billing kv get rate", "19")
}

func TestSaveNeedsOnlyReadPermissionUntilClusterHasAnotherCell(t *testing.T) {
	tier.Require(t, tier.CI, "starts real nodes")
	t.Parallel()
	f, n := newSingleNodeCluster(t, binary)
	const root = "--credential-file root "
	f.retryUntilAccepted("auth enable --data-dir %s --out root", n.Data)
	f.mustRun(root + "auth credential create timer --out timer")
	must(t, runConch(t.Context(), f.dir, f.env, "--credential-file", "root", "auth", "role", "set", "saver", "read snapshots").err())
	f.mustRun(root + "auth grant add saver timer")
	f.expectOutput(0, "--credential-file timer snapshot save fixed", "1 cell (default)")

	f.retryUntilAccepted(root + "cells create team --quota 16MiB --out team")
	f.expectOutput(1, "--credential-file timer snapshot save fixed", "fixed was not replaced", "cell team")
	f.expectOutput(0, root+"snapshot save fixed", "2 cells (default, team)")
	f.env = append(f.env, "CONCH_CELL=team")
	f.expectRejected("pass --cell NAME", "--credential-file team snapshot save own")
	f.mustRun("--credential-file team snapshot save own --cell team")
}

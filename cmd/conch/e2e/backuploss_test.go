//go:build linux

package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/cmd/conch/backup"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

// newSingleNodeCluster starts one node of the given binary.
func newSingleNodeCluster(t *testing.T, program string) (*multiCellCluster, *cluster.Node) {
	c, err := cluster.New(cluster.Config{Nodes: 1, Binary: program, Dir: t.TempDir()})
	must(t, err)
	closeAtCleanup(t, c)
	n := c.Nodes()[0]
	f := &multiCellCluster{Cluster: c, t: t, dir: t.TempDir(), env: []string{"CONCH_ENDPOINTS=" + n.Endpoint, "CONCH_TIMEOUT=2m"}}
	f.startNodes(n)
	return f, n
}

func (f *multiCellCluster) wipeNode(n *cluster.Node) {
	must(f.t, n.Kill())
	must(f.t, os.RemoveAll(n.Data))
}

func (f *multiCellCluster) listBackups() (list []backup.Entry) {
	for line := range strings.Lines(f.mustRun("snapshot ls backups -o json")) {
		var e backup.Entry
		must(f.t, json.Unmarshal([]byte(line), &e))
		list = append(list, e)
	}
	return list
}

// TestRetentionKeepsBackupsFromBeforeClusterDataLoss recreates a cluster empty while its backups go on, and then restores it.
func TestRetentionKeepsBackupsFromBeforeClusterDataLoss(t *testing.T) {
	tier.Require(t, tier.CI, "starts real nodes")
	t.Parallel()
	f, n := newSingleNodeCluster(t, binary)
	f.saveTwoBackups(binary, "--all-cells")
	f.wipeNode(n)
	f.startNodes(n)
	f.checkBackupsSurviveLoss("--all-cells")
}

// recordBackupSeries stores a directory with two backups. It returns the flag that selects their cells.
func recordBackupSeries(r *recording) any {
	f, _ := newSingleNodeCluster(r.t, r.program)
	f.dir = r.dir
	f.saveTwoBackups(r.program, "--all-cells")
	return "--all-cells"
}

func TestRetentionKeepsBackupsSavedByReleasedVersionsAfterDataLoss(t *testing.T) {
	tier.Require(t, tier.CI, "restores the backups of each release")
	t.Parallel()
	forEachStoredRelease(t, "backups", func(s *storedData, scope string) {
		f, _ := newSingleNodeCluster(s.t, binary)
		f.dir = s.dir
		f.checkBackupsSurviveLoss(scope)
	})
}

// saveTwoBackups has a binary save the cluster into the directory backups.
func (f *multiCellCluster) saveTwoBackups(program, scope string) {
	must(f.t, os.Mkdir(filepath.Join(f.dir, "backups"), 0o700))
	f.retryUntilAccepted("cells create team --quota 16MiB")
	f.mustRun("kv put rate 19")
	waitFor(f.t, "two backups", func() bool { // Two saves in quick succession can get the same name.
		mustRun(f.t, program, f.Nodes()[0], "snapshot save --keep 2 "+scope, filepath.Join(f.dir, "backups"))
		return len(f.listBackups()) == 2
	})
}

// checkBackupsSurviveLoss needs an empty cluster, and the result of saveTwoBackups from a cluster that was lost.
func (f *multiCellCluster) checkBackupsSurviveLoss(scope string) {
	t, n, save := f.t, f.Nodes()[0], "snapshot save backups --keep 2 "+scope

	// 1. The empty cluster's backups are counted separately.
	for range 3 {
		f.expectOutput(0, save, "--keep leaves 2 backups from before the loss")
	}
	f.mustRun("snapshot save backups --keep 2 --all-cells")
	list := f.listBackups()
	if len(list) < 4 {
		t.Fatalf("conch snapshot ls lists %d backups, want at least 4: %+v", len(list), list)
	}
	for i, want := range []bool{true, true, false} {
		if list[i].BeforeLoss != want {
			t.Fatalf("backup %d has BeforeLoss %t, want %t: %+v", i, list[i].BeforeLoss, want, list)
		}
	}
	good, empty := list[1].File, list[len(list)-1].File
	f.expectOutput(0, "snapshot ls backups", "before a loss", good, "default")

	// 2. A restore needs the name of a backup.
	f.wipeNode(n)
	restore := fmt.Sprintf("snapshot restore --data-dir %s --peer %s ", n.Data, n.Peer)
	f.expectOutput(1, restore+"backups", good, empty)
	f.expectOutput(0, "snapshot verify backups", good, empty, "complete and valid")
	f.mustRun("%s", restore+good)
	f.startNodes(n)
	if scope == "--all-cells" {
		skipRestoreWait(t, n, "team")
	}
	f.expectOutput(0, "kv get rate", "19")

	// 3. The restored cluster continues the series.
	for range 2 {
		f.mustRun("%s", save)
		f.mustRun("snapshot save backups --keep 2 --all-cells")
	}
	for _, e := range f.listBackups() {
		if e.BeforeLoss || !e.Time.After(list[1].Time) {
			t.Errorf("after the restore, the backup %+v remains, want only backups after %v without BeforeLoss", e, list[1].Time)
		}
	}
	f.expectOutput(0, "snapshot restore backups --data-dir again", "with 1 key")
}

// TestRestoreReportsDamagedCellsAndCanBeRerunAfterBeingKilled restores from a backup with a damaged cell, and after a restore was
// killed.
func TestRestoreReportsDamagedCellsAndCanBeRerunAfterBeingKilled(t *testing.T) {
	tier.Require(t, tier.CI, "starts real nodes")
	t.Parallel()
	f, n := newSingleNodeCluster(t, binary)
	f.retryUntilAccepted("cells create big --quota 16MiB")
	f.retryUntilAccepted("cells create small --quota 16MiB")
	for _, cell := range []string{"default", "big", "small"} {
		f.mustRun("--cell %s kv put k value-of-%[1]s", cell)
	}
	f.mustRun("snapshot save --all-cells intact")
	intact, err := os.ReadFile(filepath.Join(f.dir, "intact"))
	must(t, err)
	for _, cell := range []string{"default", "big"} {
		damaged := bytes.ReplaceAll(intact, []byte("value-of-"+cell), []byte("VALUE-of-"+cell))
		must(t, os.WriteFile(filepath.Join(f.dir, "bad-"+cell), damaged, 0o600))
	}
	must(t, os.WriteFile(filepath.Join(f.dir, "truncated"), intact[:bytes.Index(intact, []byte("value-of-small"))], 0o600))

	// 1. Damage spoils only its own cell, and is never skipped unless requested.
	f.expectOutput(1, "snapshot verify bad-big", "damaged cells: big; intact cells: default, small")
	f.expectOutput(1, "snapshot restore bad-big --data-dir d", "nothing was restored", "--skip-damaged")
	f.expectOutput(1, "snapshot restore bad-big --data-dir d --skip-cells small", "nothing was restored")
	f.expectOutput(0, "snapshot restore bad-big --data-dir d --skip-cells big", "restored cell small", "not restored: big")
	f.expectOutput(1, "snapshot restore truncated --data-dir e --skip-cells big", "the file is truncated")
	f.expectOutput(0, "snapshot restore truncated --data-dir e --skip-damaged", "restored cell big", "not restored: small")
	f.expectOutput(1, "snapshot restore bad-default --data-dir f --skip-damaged", "a cluster needs its default cell")
	f.expectOutput(1, "cells create copy --from bad-big --from-cell big", "damaged cells: big")
	f.expectOutput(0, "cells create copy --from bad-default --from-cell small", "cell small is intact")
	f.expectOutput(0, "--cell copy kv get k", "value-of-small")

	// 2. A restore is killed while it waits for the first byte, and for the last cell.
	restore := fmt.Sprintf("snapshot restore --data-dir %s --peer %s ", n.Data, n.Peer)
	f.wipeNode(n)
	for _, step := range []struct {
		input   []byte
		written string
	}{{nil, raftnode.RestoringFile}, {intact[:bytes.Index(intact, []byte("value-of-small"))], "uploads"}} {
		cmd := exec.CommandContext(timeoutContext(t, time.Minute), binary, strings.Fields(restore+"-")...)
		stdin, err := cmd.StdinPipe()
		must(t, err)
		must(t, cmd.Start())
		_, err = stdin.Write(step.input)
		must(t, err)
		waitFor(t, "the restore to create "+step.written, func() bool {
			_, err := os.Stat(filepath.Join(n.Data, step.written))
			return err == nil
		})
		must(t, cmd.Process.Kill())
		_ = cmd.Wait() // the error is the signal
		must(t, n.Start())
		code, err := n.Ended(timeoutContext(t, time.Minute))
		said, _ := n.LastPlainMessage()
		if err != nil {
			t.Fatalf("the node did not exit after an interrupted restore: %v: %s", err, said)
		}
		if code == 0 || !strings.Contains(said, "is unfinished") {
			t.Fatalf("after an interrupted restore, the node exited with code %d and %q, want a failure with %q",
				code, said, "is unfinished")
		}
	}
	f.mustRun("%s", restore+"intact")
	f.startNodes(n)
	f.expectOutput(0, "--cell small kv get k", "value-of-small")
}

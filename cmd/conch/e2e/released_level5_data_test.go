package e2e

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestLockHandleSemaphoreCapacityAndJobPauseSurviveUpgrade has a release store a lock handle, a resized semaphore and a paused job in two
// cells. They must keep their effect with today's binary, whether it starts from the data directory or from a backup of all cells.
func TestLockHandleSemaphoreCapacityAndJobPauseSurviveUpgrade(t *testing.T) {
	tier.Require(t, tier.CI, "restarts and restores a node of each release")
	t.Parallel()
	for _, r := range released.All {
		if r.Level >= 5 {
			t.Run(r.Commit, func(t *testing.T) {
				releasedHandlesResizesAndPauses(t, r)
			})
		}
	}
}

func releasedHandlesResizesAndPauses(t *testing.T, r released.Release) {
	old := r.NeedProgram(t)
	c, err := cluster.New(cluster.Config{Binary: old, Dir: t.TempDir(), Nodes: 1})
	must(t, err)
	closeAtCleanup(t, c)
	startAll(t, c)
	n := c.Nodes()[0]
	u := &scriptUser{t: t, program: old, endpoint: n.Endpoint}
	expect := func(code int, words string, more ...string) {
		t.Helper()
		u.runCommand(words, more...)
		if got := u.results[len(u.results)-1]; got.code != code {
			t.Fatalf("conch %s exited with code %d, want %d: %v", words, got.code, code, got.output)
		}
	}
	cells := []string{"default", "billing"}
	expect(0, "cells create billing")
	awaitCellLevel(t, n, "billing", r.Level, "")
	handles := map[string]string{}
	for _, cell := range cells {
		in := "--cell " + cell + " "
		handles[cell] = u.acquireHandle("deploy --ttl 30m " + in)
		expect(0, in+"locks resize render 1")
		expect(0, in+"once job --every 1s -- true")
		expect(0, in+"once pause job")
	}
	backup := filepath.Join(t.TempDir(), "backup")
	expect(0, "snapshot save --all-cells", backup)
	must(t, n.Signal(syscall.SIGKILL))
	_, err = n.Ended(timeoutContext(t, time.Minute))
	must(t, err)

	_, newest := coordinator.Levels()
	checkSettings := func() {
		t.Helper()
		for _, cell := range cells {
			in := "--cell " + cell + " "
			awaitCellLevel(t, n, cell, newest, "")
			expect(0, in+"once job --every 1s -- false") // a paused job does not run
			expect(1, in+"locks show render")
			if said := string(toJSON(u.results[len(u.results)-1].output)); !strings.Contains(said, "resized to a capacity of 1") {
				t.Errorf("conch locks show render in cell %s printed %s, want it to contain \"resized to a capacity of 1\"", cell, said)
			}
		}
	}
	n.Binary, u.program = binary, binary
	startAll(t, c)
	checkSettings()
	for _, cell := range cells {
		in := "--cell " + cell + " "
		expect(75, in+"lock deploy --try -- true")
		expect(0, in+"locks renew", handles[cell])
		expect(0, in+"locks release", handles[cell])
		expect(0, in+"lock deploy --try -- true")
	}

	must(t, n.Kill())
	n.Data = filepath.Join(t.TempDir(), "restored")
	mustRun(t, binary, n, "snapshot restore --name n1 --peer "+n.Peer+" --data-dir", n.Data, backup)
	startAll(t, c)
	checkSettings()
}

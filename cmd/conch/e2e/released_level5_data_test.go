//go:build linux

package e2e

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/tier"
)

// recordHandles stores a lock handle, a resized semaphore and a paused job in two cells, and a backup of all cells. It returns the
// handles by cell.
func recordHandles(r *recording) any {
	n, u := startSingleNode(r.t, r.newCluster(1))
	u.expectCode(0, "cells create billing")
	awaitCellLevel(r.t, n, "billing", r.release.Level, "")
	handles := map[string]string{}
	for _, cell := range []string{"default", "billing"} {
		in := "--cell " + cell + " "
		handles[cell] = u.acquireHandle(in + "deploy --ttl " + storedTTL.String())
		u.expectCode(0, in+"locks resize render 1")
		u.expectCode(0, in+"once job --every 1s -- true")
		u.expectCode(0, in+"jobs pause job")
	}
	u.expectCode(0, "snapshot save --all-cells", r.path("backup"))
	must(r.t, n.Kill())
	return handles
}

// TestLockHandleSemaphoreCapacityAndJobPauseSurviveUpgrade checks that the data of recordHandles keeps its effect with today's binary,
// whether it starts from the data directory or from the backup.
func TestLockHandleSemaphoreCapacityAndJobPauseSurviveUpgrade(t *testing.T) {
	tier.Require(t, tier.CI, "starts and restores a node on the data of each release")
	t.Parallel()
	forEachStoredRelease(t, "handles", func(s *storedData, handles map[string]string) {
		t, c := s.t, s.newCluster(1)
		n, u := startSingleNode(t, c)
		checkSettings := func() {
			t.Helper()
			for cell := range handles {
				in := "--cell " + cell + " "
				awaitNewestLevel(t, c, cell)
				u.expectCode(0, in+"once job --every 1s -- false") // a paused job does not run
				if said := u.expectCode(1, in+"locks show render"); !strings.Contains(said, "resized to a capacity of 1") {
					t.Errorf("conch locks show render in cell %s printed %s, want it to contain \"resized to a capacity of 1\"", cell, said)
				}
			}
		}
		checkSettings()
		for cell, handle := range handles {
			in := "--cell " + cell + " "
			u.expectCode(75, in+"lock deploy --try -- true")
			u.expectCode(0, in+"locks renew", handle)
			u.expectCode(0, in+"locks release", handle)
			u.expectCode(0, in+"lock deploy --try -- true")
		}

		must(t, n.Kill())
		s.restore(n, "backup")
		startAll(t, c)
		skipRestoreWait(t, n, "billing")
		checkSettings()
	})
}

// expectCode runs a command that must exit with a code, and returns its JSON output.
func (u *scriptUser) expectCode(code int, words string, more ...string) string {
	u.t.Helper()
	u.runCommand(words, more...)
	got := u.results[len(u.results)-1]
	if got.code != code {
		u.t.Fatalf("conch %s exited with code %d, want %d: %v", words, got.code, code, got.output)
	}
	return string(toJSON(got.output))
}

package e2e

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/internal/testing/tier"
)

// TestClusterWithFirstReleaseNodesBootstrapsAndRejectsWipedNode bootstraps a cluster with nodes of the first release, which do not support
// the query for their bootstrap state and bootstrap immediately. Current nodes must bootstrap with them. If all its peers run that
// release, a current node behaves as they do: after losing its data, it is rejected by the peers and stops.
func TestClusterWithFirstReleaseNodesBootstrapsAndRejectsWipedNode(t *testing.T) {
	tier.Require(t, tier.Release, "builds the first release")
	t.Parallel()
	old := released.All[0].NeedProgram(t)
	c := prepareCluster(t)
	n1, n2, n3 := c.Nodes()[0], c.Nodes()[1], c.Nodes()[2]
	n1.Binary = old
	startAll(t, c)
	checkSameState(t, c, dialCluster(t, c))

	must(t, n2.Kill())
	n2.Binary = n1.Binary
	must(t, n2.Start())
	must(t, n2.Ready(timeoutContext(t, time.Minute)))
	must(t, n3.Kill())
	n3.Data = filepath.Join(t.TempDir(), "empty")
	must(t, n3.Start())
	if code, err := n3.Ended(timeoutContext(t, time.Minute)); code != 1 || err != nil {
		t.Errorf("%s without its data ended with exit code %d and error %v, want 1 and no error", n3.Name, code, err)
	}
	checkStderr(t, n3, "different data directory than before", "Restore the original directory")
}

// TestClusterBootstrappedWithReleasedNodeUsesItsFeatureLevel checks that a new cluster with a node of a recent release stays at that
// release's level, and can create cells.
func TestClusterBootstrappedWithReleasedNodeUsesItsFeatureLevel(t *testing.T) {
	tier.Require(t, tier.Release, "starts a cluster with a released node")
	t.Parallel()
	_, newest := coordinator.Levels()
	for _, r := range released.OldestAndNewest(released.Since(released.NewestBelow(newest).Version)) {
		t.Run(r.Commit, func(t *testing.T) {
			waits := "n3 runs an older version"
			if r.Level == newest {
				waits = ""
			}
			bootstrapWithRelease(t, r, waits)
		})
	}
}

func bootstrapWithRelease(t *testing.T, r released.Release, waits string) {
	old := r.NeedProgram(t)
	c := prepareCluster(t)
	c.Nodes()[2].Binary = old
	startAll(t, c)
	waitForLevel(t, c, r.Level, waits)
	mustRun(t, binary, c.Nodes()[0], "cells create billing")
	awaitCellLevel(t, c.Nodes()[0], "billing", r.Level, waits)
	checkSameState(t, c, dialCluster(t, c))
	checkSameState(t, c, dialCell(t, c, "billing"))
}

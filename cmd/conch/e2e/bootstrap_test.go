package e2e

import (
	"testing"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestClusterBootstrappedWithReleasedNodeUsesItsFeatureLevel checks that a new cluster with a node of the newest release runs at that
// release's level, and can create cells.
func TestClusterBootstrappedWithReleasedNodeUsesItsFeatureLevel(t *testing.T) {
	tier.Require(t, tier.Release, "starts a cluster with a released node")
	t.Parallel()
	r, waits := released.Newest(), ""
	if _, newest := coordinator.Levels(); r.Level < newest {
		waits = "n3 runs an older version"
	}
	c := prepareCluster(t)
	c.Nodes()[2].Binary = r.NeedProgram(t)
	startAll(t, c)
	waitForLevel(t, c, r.Level, waits)
	mustRun(t, binary, c.Nodes()[0], "cells create billing")
	awaitCellLevel(t, c.Nodes()[0], "billing", r.Level, waits)
	checkSameState(t, c, dialCluster(t, c))
	checkSameState(t, c, dialCell(t, c, "billing"))
}

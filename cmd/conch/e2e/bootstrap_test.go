package e2e

import (
	"fmt"
	"testing"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestClusterBootstrappedWithReleasedNodeUsesItsFeatureLevel checks that a new cluster with a node of the newest release runs at that
// release's level, and can create cells. Only the bootstrap needs --max-level.
func TestClusterBootstrappedWithReleasedNodeUsesItsFeatureLevel(t *testing.T) {
	tier.Require(t, tier.Upgrades, "starts a cluster with a released node")
	t.Parallel()
	r, waits := released.Newest(), ""
	if _, newest := coordinator.Levels(); r.Level < newest {
		waits = "n3 runs an older version"
	}
	c := prepareCluster(t)
	c.Nodes()[2].Binary = r.NeedProgram(t)
	upgraded := c.Nodes()[:2]
	for _, n := range upgraded {
		n.Env = []string{fmt.Sprint("CONCH_MAX_LEVEL=", r.Level)}
	}
	startAll(t, c)
	waitForLevel(t, c, r.Level, anyReason)
	for _, n := range upgraded {
		must(t, n.Kill())
		n.Env = nil
		must(t, n.Start())
		must(t, n.Ready(t.Context()))
	}
	waitForLevel(t, c, r.Level, waits)
	mustRun(t, binary, c.Nodes()[0], "cells create billing")
	awaitCellLevel(t, c.Nodes()[0], "billing", r.Level, waits)
	checkSameState(t, c, dialCluster(t, c))
	checkSameState(t, c, dialCell(t, c, "billing"))
}

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/internal/testing/cluster"
	"github.com/conch-lock/conch/internal/testing/tier"
)

// TestExtendedInitialClusterListDoesNotBootstrapSecondCluster runs a single-node cell, changes its node list to three nodes, and starts
// all three. The two new nodes must not bootstrap, because two cells with the same name would then grant the same locks.
func TestExtendedInitialClusterListDoesNotBootstrapSecondCluster(t *testing.T) {
	tier.Require(t, tier.CI, "it repeats a test of chaos/founding with real processes")
	t.Parallel()
	c := prepareCluster(t)
	n1, others := c.Nodes()[0], c.Nodes()[1:]
	all := n1.Members
	n1.Members = n1.Name + "=" + n1.Peer
	must(t, n1.Start())
	must(t, n1.Ready(timeoutContext(t, time.Minute)))
	session := cluster.MustOpenSession(t, dialCluster(t, c))
	held, err := session.Lock(timeoutContext(t, 10*time.Second), "L")
	must(t, err)
	must(t, n1.Signal(os.Interrupt))
	if code, err := n1.Ended(timeoutContext(t, time.Minute)); code != 0 || err != nil {
		t.Fatalf("after SIGINT, %s ended with exit code %d and error %v, want 0 and no error", n1.Name, code, err)
	}

	n1.Members = all
	for _, n := range c.Nodes() {
		must(t, n.Start())
	}
	must(t, n1.Ready(timeoutContext(t, time.Minute)))
	for _, n := range others {
		waitForNotReady(t, n, "n1 already belongs to a cluster with the members n1")
		o := runConch(timeoutContext(t, 30*time.Second), "", nil, "--timeout=1s", "--endpoints="+n.Endpoint,
			"lock", "L", "--try", "--", "true")
		if o.code != 69 {
			t.Errorf("conch lock --try through %s, while token %d holds the lock, exited with code %d, want 69: %s",
				n.Name, held.Token(), o.code, o.errors)
		}
	}
	o := runConch(timeoutContext(t, 30*time.Second), "", nil, "--endpoints="+n1.Endpoint, "lock", "L", "--try", "--", "true")
	if o.code != 75 {
		t.Errorf("conch lock --try through %s exited with code %d, want 75 for a held lock: %s", n1.Name, o.code, o.errors)
	}
}

// TestNodeWithoutItsDataWaitsAndSaysWhy checks that a node whose data directory is gone waits and says what to do, while the other
// nodes keep working. The node can be stopped, and rejoins once its directory is back.
func TestNodeWithoutItsDataWaitsAndSaysWhy(t *testing.T) {
	tier.Require(t, tier.CI, "it repeats a test of chaos/founding with real processes")
	t.Parallel()
	c := startThreeNodes(t)
	n3 := c.Nodes()[2]
	must(t, n3.Kill())
	kept := n3.Data
	n3.Data = filepath.Join(t.TempDir(), "empty")
	must(t, n3.Start())
	waitForNotReady(t, n3, "restore the original directory")
	if o := runConch(timeoutContext(t, 30*time.Second), "", nil, "lock", "meanwhile", endpointsFlag(c), "--", "true"); o.code != 0 {
		t.Errorf("conch lock on the two remaining nodes exited with code %d, want 0: %s", o.code, o.errors)
	}
	must(t, n3.Signal(os.Interrupt))
	if code, err := n3.Ended(timeoutContext(t, time.Minute)); code != 0 || err != nil {
		t.Errorf("after SIGINT, the waiting node %s ended with exit code %d and error %v, want 0 and no error", n3.Name, code, err)
	}
	n3.Data = kept
	startAll(t, c)
	checkSameState(t, c, dialCluster(t, c))
}

// waitForNotReady waits until GET /readyz reports the given reason. The test fails if the node is ready.
func waitForNotReady(t *testing.T, n *cluster.Node, why string) {
	t.Helper()
	last := ""
	for ctx := timeoutContext(t, time.Minute); ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		r, err := http.Get("http://" + n.Endpoint + "/readyz")
		if err != nil {
			last = err.Error()
			continue
		}
		text, err := io.ReadAll(r.Body)
		_ = r.Body.Close()
		last = fmt.Sprintf("status %s with the body %q and read error %v", r.Status, text, err)
		if r.StatusCode == http.StatusOK {
			t.Fatalf("%s is ready, want /readyz to fail with %q", n.Name, why)
		}
		if strings.Contains(string(text), why) {
			return
		}
	}
	t.Fatalf("timed out waiting for /readyz of %s to fail with %q; the last response was %s", n.Name, why, last)
}

// TestClusterWithFirstReleaseNodesBootstrapsAndRejectsWipedNode bootstraps a cluster with nodes of the first release, which do not support
// the query for their bootstrap state and bootstrap immediately. Current nodes must bootstrap with them. If all its peers run that
// release, a current node behaves as they do: after losing its data, it is rejected by the peers and stops.
func TestClusterWithFirstReleaseNodesBootstrapsAndRejectsWipedNode(t *testing.T) {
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
	t.Parallel()
	_, newest := coordinator.Levels()
	for _, r := range released.Since(released.NewestBelow(newest).Version) {
		t.Run(r.Commit, func(t *testing.T) {
			waits := "n3 runs an older version"
			if r.Level == newest {
				r.RequireTier(t)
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

//go:build linux

package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/faultproxy"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestBackupWithStaleFlagSkipsNodeThatLostItsData(t *testing.T) {
	tier.Require(t, tier.Storage, "starts a cluster with two cells")
	testenv.RequireSpareCPU(t, "the backup must find a good node within its timeout")
	emptied := nodeFaults[slices.IndexFunc(nodeFaults, func(f nodeFault) bool { return f.name == "emptied" })]
	c := startFaultyCluster(t, badNodeRow{fault: emptied})
	emptied.inject(t, c)
	stored, err := c.operator.Get(timeoutContext(t, time.Minute), storedKey)
	must(t, err)
	o := runConch(timeoutContext(t, time.Minute), "", nil, "snapshot", "save", "--stale", filepath.Join(t.TempDir(), "backup"),
		"-o", "json", "--timeout", "30s", "--endpoints", strings.Join(c.addresses, ","))
	must(t, o.err())
	var saved struct{ Revision uint64 }
	must(t, json.Unmarshal([]byte(o.out), &saved))
	if saved.Revision < stored.ModRevision {
		t.Errorf("the backup has revision %d, want at least %d, the revision of a stored key", saved.Revision, stored.ModRevision)
	}
}

func TestBackupSucceedsWithCredentialUnknownToPartitionedNode(t *testing.T) {
	tier.Require(t, tier.Storage, "starts a cluster with two cells")
	testenv.RequireSpareCPU(t, "the backup must find a good node within its timeout")
	c := startFaultyCluster(t, badNodeRow{})
	dir := t.TempDir()
	admin, newer := filepath.Join(dir, "admin"), filepath.Join(dir, "newer")
	run := func(addresses []string, credential string, args ...string) commandResult {
		args = append(args, "--timeout", "30s", "--endpoints", strings.Join(addresses, ","))
		return runConch(timeoutContext(t, time.Minute), "", []string{"CONCH_CREDENTIAL_FILE=" + credential}, args...)
	}
	must(t, run(c.addresses[:1], "", "auth", "enable", "--now", "--data-dir", c.bad.Data, "--out", admin).err())
	c.peerProxy.SetMode(faultproxy.Drop)
	must(t, run(c.addresses[1:], admin, "auth", "credential", "create", "admin", "--out", newer).err())
	waitFor(t, "the node to log that it is stale", func() bool {
		log, err := os.ReadFile(c.bad.LogFile)
		return err == nil && strings.Contains(string(log), "node is stale")
	})
	must(t, run(c.addresses, newer, "snapshot", "save", "--cell", "default", filepath.Join(dir, "one")).err())
	must(t, run(c.addresses, newer, "snapshot", "save", "--all-cells", filepath.Join(dir, "all")).err())
}

package cli

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/tier"
)

func TestStatusLeaderTransferHashAndSessionListSucceed(t *testing.T) {
	tier.Require(t, tier.CI, "starts three nodes")
	t.Parallel()
	c := startCluster(t)
	var status struct {
		Leader string
		Nodes  []struct {
			Name    string
			Healthy bool
		}
	}
	waitUntil(t, "three nodes are healthy", func() bool {
		c.mustRunJSON(&status, "status")
		healthy := 0
		for _, n := range status.Nodes {
			if n.Healthy {
				healthy++
			}
		}
		return healthy == 3 && status.Leader != ""
	})
	other := "n1"
	if status.Leader == "n1" {
		other = "n2"
	}
	if out := c.mustRun("leader", "transfer", other); out != "led by "+other+"\n" {
		t.Errorf("leader transfer: got %q, want %q", out, "led by "+other+"\n")
	}
	if out := c.mustRun("hash"); !strings.HasSuffix(out, "all equal\n") {
		t.Errorf("hash: got %q, want output that ends with %q", out, "all equal\n")
	}
	c.mustRun("sessions", "ls")
}

func TestBenchSucceedsWithEachLoad(t *testing.T) {
	c := startOneNode(t)
	for _, load := range []string{"own", "contended", "kv"} {
		out := c.mustRun("bench", load, "--clients", "4", "--duration", "300ms")
		t.Log(strings.ReplaceAll(out, "\n", " "))
	}
}

func TestStatusOfStoppedClusterExitsWith69(t *testing.T) {
	c := startOneNode(t)
	c.mustRun("status")
	c.stopAndCheck()
	if got := c.runCommand("status", "--timeout", "500ms"); got.code != 69 {
		t.Errorf("status without a cluster: got %v, want exit code 69", got)
	}
}

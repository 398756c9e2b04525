package cli

import (
	"bufio"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/testkit/memcell"
)

// TestStatusCheckExitCodeReportsHealth checks that the exit code of conch status --check reports the cell's health. Without
// the flag, the exit code is 0 if any node has responded.
func TestStatusCheckExitCodeReportsHealth(t *testing.T) {
	for name, x := range map[string]struct {
		status *api.StatusResponse // nil if the node is down
		check  int
		plain  int
		says   string
	}{
		"healthy": {&api.StatusResponse{Leader: "n1", Nodes: []*api.NodeStatus{{Name: "n1", Healthy: true}}}, 0, 0, ""},
		"only the clients have warnings": {&api.StatusResponse{
			Leader: "n1", Looks: []*api.Look{{What: "held"}, {What: "expiring"}, {What: "lost"}}, JobWarnings: []*api.Look{{What: "job"}},
		}, 0, 0, ""},
		"a node has a warning too": {&api.StatusResponse{
			Leader: "n1", Looks: []*api.Look{{What: "lost"}, {What: "certificate"}},
		}, 1, 0, ""},
		"an unknown kind": {&api.StatusResponse{Leader: "n1", Looks: []*api.Look{{What: "later"}}}, 1, 0, ""},
		"a quota is used up": {&api.StatusResponse{Leader: "n1", Quotas: []*api.RightsQuota{
			{Identity: "a", Limits: &api.RightsAmounts{Locks: 1}, Used: &api.RightsAmounts{Locks: 1}},
		}}, 1, 0, ""},
		"no leader": {&api.StatusResponse{
			Nodes: []*api.NodeStatus{{Name: "n1", Healthy: true}},
		}, 69, 0, "the cluster has no leader"},
		"no node responds": {nil, 69, 69, ""},
	} {
		t.Run(name, func(t *testing.T) {
			clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
				c.Set(x.status)
				c.Down(x.status == nil)
				if got := execute(c, "status", "--check"); got.code != x.check || !strings.Contains(got.err, x.says) {
					t.Errorf("status --check: got %v, want exit code %d and %q in stderr", got, x.check, x.says)
				}
				if got := execute(c, "status"); got.code != x.plain {
					t.Errorf("status: got %v, want exit code %d", got, x.plain)
				}
			})
		})
	}
}

// An abandoned election is shown without failing the check, until it is cleared or its loss leaves the history.
func TestStatusWarnsOfLeaderlessElectionUntilReelectionOrCompaction(t *testing.T) {
	c := startCluster(t, "--nodes", "1")
	if got := c.runCommand("status", "--check"); got.code != 0 {
		t.Errorf("status --check of a new cluster: got %v, want exit code 0", got)
	}
	const warning = "election primary has had no leader"
	for _, remedy := range [][]string{{"elect", "primary", "--", "true"}, {"kv", "compact"}} {
		leader := c.newCommand("elect", "primary", "--ttl", "1s")
		out, err := leader.StdoutPipe()
		if err == nil {
			err = leader.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		for lines := bufio.NewScanner(out); lines.Scan() && !strings.Contains(lines.Text(), " leader "); {
		}
		_ = leader.Process.Kill()
		_ = leader.Wait() // The error is expected, because the process was killed.
		awaitWarning := func(want bool) {
			for end := time.Now().Add(time.Minute); ; {
				got := c.runCommand("status", "--check")
				if got.code == 0 && strings.Contains(got.out, warning) == want {
					return
				}
				if time.Now().After(end) {
					t.Fatalf("status --check (warning to be cleared by conch %v): after 1m got %v, want exit code 0 and %q %s stdout",
						remedy, got, warning, map[bool]string{true: "in", false: "absent from"}[want])
				}
			}
		}
		awaitWarning(true)
		if got := c.runCommand(remedy...); got.code != 0 {
			t.Fatalf("conch %v: got %v, want exit code 0", remedy, got)
		}
		awaitWarning(false)
	}
}

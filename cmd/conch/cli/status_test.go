package cli

import (
	"bufio"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// conch status --check tells by its exit status how the cell is. Without the flag the status is 0 when a node has answered.
func TestStatusCheck(t *testing.T) {
	well := sdk.Status{Leader: "n1", Nodes: []sdk.NodeStatus{{Name: "n1", Healthy: true}}}
	sick, alone := well, well
	sick.Looks = []sdk.Look{{What: "lost", Name: "primary"}}
	alone.Leader = ""
	for name, x := range map[string]struct {
		cell  *fakeCell
		check int
		plain int
		says  string
	}{
		"well":                 {&fakeCell{status: well}, 0, 0, ""},
		"something to see":     {&fakeCell{status: sick}, 1, 0, ""},
		"a quota is used up":   {&fakeCell{status: sdk.Status{Leader: "n1", Quotas: []sdk.Quota{{Identity: "a", Limits: sdk.Amounts{Locks: 1}, Used: sdk.Amounts{Locks: 1}}}}}, 1, 0, ""},
		"no leader":            {&fakeCell{status: alone}, 69, 0, "the cell has no leader"},
		"no node that answers": {&fakeCell{err: sdk.ErrUnreachable}, 69, 69, ""},
	} {
		t.Run(name, func(t *testing.T) {
			if got := execute(x.cell, "status", "--check"); got.code != x.check || !strings.Contains(got.err, x.says) {
				t.Errorf("with --check: exit status %d, %s", got.code, got.err)
			}
			if got := execute(x.cell, "status"); got.code != x.plain {
				t.Errorf("without: exit status %d, %s", got.code, got.err)
			}
		})
	}
}

// The node finds out what needs a look.
func TestStatusOfACluster(t *testing.T) {
	c := startCluster(t, "--nodes", "1")
	if got := c.does("status", "--check"); got.code != 0 {
		t.Errorf("a cluster that has just begun: %d %s", got.code, got.out)
	}
	leader := c.command("elect", "primary", "--ttl", "1s")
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
	_ = leader.Wait() // it was killed
	var got outcome
	for end := time.Now().Add(20 * time.Second); !strings.Contains(got.out, "nobody leads primary"); {
		if got = c.does("status", "--check"); time.Now().After(end) {
			t.Fatalf("the status does not show an election without a leader: %d %s", got.code, got.out)
		}
	}
	if got.code != 1 {
		t.Errorf("exit status %d", got.code)
	}
}

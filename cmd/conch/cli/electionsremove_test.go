package cli

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/testkit/memcell"
)

func TestElectionIsRemovedOnlyWithoutLeaderAndCandidates(t *testing.T) {
	clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
		isListed := func(name string) bool { return strings.Contains(execute(c, "elections", "ls").out, name) }
		leader := c.Campaign(&api.CampaignRequest{Name: "preview"})
		checkExit(t, "rm with a leader", execute(c, "elections", "rm", "preview"), 1, "stop its candidates")
		c.End(leader.Session)
		if !isListed("preview") {
			t.Fatal("the election whose leader was lost is not listed, want it listed")
		}
		if got := execute(c, "elections", "rm", "preview"); got.out != "removed election preview\n" {
			t.Errorf("rm without a leader: got %v, want the election removed", got)
		}
		if isListed("preview") {
			t.Error("the removed election is listed, want it hidden")
		}
		c.Campaign(&api.CampaignRequest{Name: "preview"})
		if !isListed("preview") {
			t.Error("the removed election is hidden after a new campaign, want it listed")
		}

		lost := c.Campaign(&api.CampaignRequest{Name: "delayed", LockDelayMs: 3_600_000})
		c.Campaign(&api.CampaignRequest{Name: "delayed"})
		c.End(lost.Session)
		checkExit(t, "rm with a candidate", execute(c, "elections", "rm", "delayed"), 1, "stop its candidates")
		if got := execute(c, "elections", "rm", "unknown"); !strings.Contains(got.out, "had no record") {
			t.Errorf("rm of an unknown election: got %v, want a note that it had no record", got)
		}
	})
}

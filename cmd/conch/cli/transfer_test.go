package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/testkit/memcell"
)

// TestTransferWarnsOfPreemptionThatThenHappens records each warning, and the history that follows the transfer.
func TestTransferWarnsOfPreemptionThatThenHappens(t *testing.T) {
	clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
		campaign := func(name, host string, q *api.CampaignRequest) {
			q.Name, q.Value, q.Labels = name, []byte(host), map[string]string{"host": host}
			c.Campaign(q)
		}
		var transcript strings.Builder
		run := func(format, name string) {
			line := fmt.Sprintf(format, name)
			transcript.WriteString(formatTranscript(line, execute(c, strings.Fields(line)...)))
		}
		for _, x := range []struct {
			name                string
			leaderPreempts      bool
			hasChallenger       bool
			tenureMillis        uint64
			first, afterAMinute string // the leaders
		}{
			{name: "plain", first: "db-2", afterAMinute: "db-2"},
			{name: "back", leaderPreempts: true, first: "db-2", afterAMinute: "db-1"},
			{name: "back-later", leaderPreempts: true, tenureMillis: 30_000, first: "db-2", afterAMinute: "db-1"},
			{name: "skipped", hasChallenger: true, first: "db-3", afterAMinute: "db-3"},
			{name: "replaced", hasChallenger: true, tenureMillis: 30_000, first: "db-2", afterAMinute: "db-3"},
		} {
			campaign(x.name, "db-1", &api.CampaignRequest{Priority: 5, Preempt: x.leaderPreempts})
			campaign(x.name, "db-2", &api.CampaignRequest{TenureMs: x.tenureMillis})
			if x.hasChallenger {
				campaign(x.name, "db-3", &api.CampaignRequest{Priority: 3, Preempt: true})
			}
			// endWait stands in for the confirmation of a former leader, and returns the next leader.
			endWait := func() string {
				if s := c.Election(x.name).GetStopping(); s != nil {
					c.Ask(&api.ResignRequest{Name: x.name, Token: s.GetToken(), Force: true})
				}
				return string(c.Election(x.name).GetLeader().GetValue())
			}
			run("elections transfer %s --to db-2 --reason test", x.name)
			if got := endWait(); got != x.first {
				t.Errorf("%s: the leader after the transfer is %q, want %s", x.name, got, x.first)
			}
			campaign(x.name, "db-1", &api.CampaignRequest{Priority: 5, Preempt: x.leaderPreempts})
			time.Sleep(time.Minute)
			if got := endWait(); got != x.afterAMinute {
				t.Errorf("%s: the leader a minute later is %q, want %s", x.name, got, x.afterAMinute)
			}
			run("elections history %s", x.name)
		}
		run("audit --name %s", "plain")
		text := regexp.MustCompile("  +").ReplaceAllString(transcript.String(), "  ") // The columns' widths depend on the operator's name.
		checkGoldenFile(t, "testdata/transfer.txt", strings.ReplaceAll(text, app.OperatorName(), "OPERATOR"))
	})
}

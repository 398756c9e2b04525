package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/testkit/memcell"
)

// TestCommandsShowDisconnectedClientsAfterOneSecond records what operators see of holders, waiters and candidates that have died.
func TestCommandsShowDisconnectedClientsAfterOneSecond(t *testing.T) {
	clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
		acquire := func(host, name string, mode api.Mode) memcell.Claim {
			items := []*api.ClaimItem{{Name: name, Mode: mode}}
			return c.Acquire(&api.AcquireRequest{Items: items, Labels: map[string]string{"host": host}})
		}
		campaign := func(name, value string) memcell.Claim {
			return c.Campaign(&api.CampaignRequest{Name: name, Value: []byte(value), AtLeastMs: 3_600_000})
		}
		var transcript strings.Builder
		run := func(lines ...string) {
			for _, line := range lines {
				transcript.WriteString(formatTranscript(line, execute(c, strings.Fields(line)...)))
			}
		}
		holder, waiter := acquire("host-a", "backup", api.Mode_EXCLUSIVE), acquire("host-b", "backup", api.Mode_EXCLUSIVE)
		acquire("host-c", "backup", api.Mode_EXCLUSIVE)
		reader := acquire("host-a", "prices", api.Mode_SHARED)
		acquire("host-b", "prices", api.Mode_SHARED)
		c.Disconnect(holder, waiter, reader, campaign("primary", "a"), campaign("primary", "b"), campaign("primary", "c"))
		campaign("alone", "a")
		campaign("deserted", "a")
		c.Disconnect(campaign("deserted", "b"))
		restarted := campaign("primary", "b")
		run("locks show backup")
		time.Sleep(4700 * time.Millisecond)
		run(
			"locks ls", "locks show backup", "locks show backup -o json", "elections ls", "elections show primary",
			"elections show primary -o json", "sessions ls", fmt.Sprint("sessions show ", waiter.Session),
			fmt.Sprint("sessions show -o json ", waiter.Session), "lock backup --wait 6s -- true",
			"elections transfer alone --to b", "elections transfer deserted --to b", "elections transfer primary --to c",
			fmt.Sprint("elections transfer primary --to ", c.Election("primary").GetCandidates()[1].GetSession()),
			"elections transfer primary --to b --reason down",
			fmt.Sprint("locks break backup --reason down --token ", holder.Token), "locks ls backup", "locks show backup",
			"elections resign primary --force --reason down",
		)
		if got := c.Election("primary").GetLeader().GetSession(); got != restarted.Session {
			t.Errorf("the leader after the transfer is session %d, want the restarted candidate %d", got, restarted.Session)
		}
		checkGoldenFile(t, "testdata/disconnected.txt", strings.ReplaceAll(transcript.String(), app.OperatorName(), "OPERATOR"))
	})
}

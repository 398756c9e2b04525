package cli

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/testkit/memcell"
)

// TestInterventionsWaitForSilentHolderUnlessForced records what operators and waiters see while a holder does not confirm its stop.
func TestInterventionsWaitForSilentHolderUnlessForced(t *testing.T) {
	clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
		labels := map[string]string{"host": "host-a"}
		acquire := func(item *api.ClaimItem) memcell.Claim {
			return c.Acquire(&api.AcquireRequest{Items: []*api.ClaimItem{item}, Labels: labels})
		}
		permit := &api.ClaimItem{Name: "pool", Mode: api.Mode_PERMITS, Permits: 1, Capacity: 2}
		backup, report, pool := acquire(&api.ClaimItem{Name: "backup"}), acquire(&api.ClaimItem{Name: "report"}), acquire(permit)
		acquire(permit)
		c.Campaign(&api.CampaignRequest{Name: "primary", Labels: labels})
		c.Campaign(&api.CampaignRequest{Name: "replica", Labels: labels})
		c.Campaign(&api.CampaignRequest{Name: "replica", Value: []byte("b")})
		time.Sleep(13 * time.Second)
		var transcript strings.Builder
		for _, line := range []string{
			fmt.Sprint("locks break backup --reason hangs --token ", backup.Token),
			fmt.Sprint("locks break pool --reason hangs -o json --token ", pool.Token),
			fmt.Sprint("sessions end --reason hangs ", report.Session),
			"elections resign primary --reason hangs",
			"elections transfer replica --to b --reason hangs",
			"locks ls --host host-a", "locks show backup", "locks show pool", "elections ls", "elections show primary",
			"lock backup --try -- true", "lock backup --try -o json -- true", "lock other --and backup --try -- true",
			"lock backup --wait 6s -- true", "lock pool --permits 1 --capacity 2 --try -- true",
			"elect primary --wait 6s -- true", "lock primary -- true",
			fmt.Sprint("locks break backup --force --reason down --token ", backup.Token),
			fmt.Sprint("sessions end --force --reason down ", report.Session),
			"elections resign primary --force --reason down",
			"elections resign replica --force --reason down",
			"locks ls", "elections ls",
		} {
			transcript.WriteString(formatTranscript(line, execute(c, strings.Fields(line)...)))
		}
		checkGoldenFile(t, "testdata/stopping.txt", strings.ReplaceAll(transcript.String(), app.OperatorName(), "OPERATOR"))
	})
}

// A leader without a command cannot know when its work has stopped. So its successor waits for the lock delay, but not for its TTL.
func TestLeaderWithoutCommandStartsLockDelayAfterLoss(t *testing.T) {
	c := clitest.NewCell(t)
	a, out, _ := newTestApp(c, nil, nil)
	var stopping *api.StoppingHolder
	a.Out = afterEachWrite(out, func(line string) {
		switch {
		case strings.HasPrefix(line, "x leader"):
			c.Ask(&api.ResignRequest{Name: "x", Token: c.Election("x").GetToken(), Reason: "a test"})
		case line == "x candidate\n" && strings.Contains(out.String(), "x lost"):
			stopping = c.Election("x").GetStopping()
			signalOnce(syscall.SIGINT)()
		}
	})
	if code := runCommandLine(a, []string{"elect", "x", "--kill-after", "1m"}); code != 0 {
		t.Errorf("elect: got exit code %d, want 0", code)
	}
	if stopping.GetDeadlineMs() != 0 || stopping.GetRemainingMs() < 30_000 {
		t.Errorf("the former leader is {%v}, want its deadline passed and most of its lock delay of 60.5 s left", stopping)
	}
}

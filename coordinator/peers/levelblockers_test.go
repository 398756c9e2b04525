package peers

import (
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
)

// TestMissingFeatureLevelIsRetryableOnlyJustAfterNodeStart checks that a missing level report causes a retry only just after a node has
// started. The nodes of the test never report their levels.
func TestMissingFeatureLevelIsRetryableOnlyJustAfterNodeStart(t *testing.T) {
	c := newSilentTrio(t, 0, machine.Oldest)
	c.nodes[0].cell.StepDown(2) // As the leader, n1 would raise the level at once.
	check := func(wantRetry bool, cause string) {
		t.Helper()
		e := c.nodes[0].NotEnabled()
		if (e.GetRetryAfterMs() != 0) != wantRetry || !strings.Contains(e.GetMessage(), cause) {
			t.Errorf("at %v: NotEnabled has the message %q and a retry delay of %d ms, want a message with %q and %s",
				c.now, e.GetMessage(), e.GetRetryAfterMs(), cause, map[bool]string{true: "a positive delay", false: "0 ms"}[wantRetry])
		}
	}
	c.now += time.Minute
	check(true, "n2 has not been seen")

	c.nodes[1].down, c.nodes[2].down = true, true
	c.pass(reportInterval)
	check(true, "n2 has not been seen")
	c.pass(startupGracePeriod)
	check(false, "n2 has not been seen")

	c.nodes[1].down = false
	c.pass(reportInterval)
	check(true, "n2 has not reported its version yet; n3 has not been seen")
	c.pass(startupGracePeriod)
	check(false, "n2 runs an older version; n3 has not been seen")

	c.nodes[2].down = false
	c.pass(reportInterval)
	check(true, "n3 has not reported its version yet")
	c.pass(startupGracePeriod)
	check(false, "n3 runs an older version")

	c.nodes[2].down = true
	c.pass(time.Minute)
	check(false, "n3 has been unreachable")
	c.nodes[2].down = false
	c.pass(reportInterval)
	check(false, "n3 runs an older version")
}

// TestFeatureLevelReportIsAcceptedBeforeFirstTick checks that a level report counts although it arrives while the cell's clock is still 0.
func TestFeatureLevelReportIsAcceptedBeforeFirstTick(t *testing.T) {
	c := newSilentTrio(t, 0, machine.Oldest)
	sender := cell.New(cell.Config{
		Self: 2, Boot: 1, Wall: func() int64 { return 1_800_000_000_000 },
		Members: func() ([]raftnode.NodeID, bool) { return []raftnode.NodeID{1, 2}, false },
		Send: func(_ raftnode.NodeID, message []byte) bool {
			c.nodes[0].cell.Receive(2, message)
			return true
		},
	})
	t.Cleanup(sender.Machine().Close)
	sender.Tick(c.now)

	e := c.nodes[0].NotEnabled()
	if e.GetRetryAfterMs() == 0 || strings.Contains(e.GetMessage(), "n2") {
		t.Errorf("NotEnabled has the message %q and a retry delay of %d ms, want no mention of n2 and a positive delay",
			e.GetMessage(), e.GetRetryAfterMs())
	}
}

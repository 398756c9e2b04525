package peers

import (
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
)

// TestNotEnabledWhileTheClusterStarts checks that a missing level report causes a retry only just after a node has started.
// The nodes of the test never report their levels.
func TestNotEnabledWhileTheClusterStarts(t *testing.T) {
	c := newSilentTrio(t, 0, machine.Released)
	check := func(wantRetry bool, cause string) {
		t.Helper()
		e := c.nodes[0].NotEnabled("")
		if (e.GetRetryAfterMs() != 0) != wantRetry || !strings.Contains(e.GetMessage(), cause) {
			t.Errorf("at %v: got %v, want retry %t and the cause %q", c.now, e, wantRetry, cause)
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
	check(false, "n2 runs an older version (feature level 2); n3 has not been seen")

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

package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/tier"
)

// TestNestedOnceOfSameJobFailsWithCronFlagAndSkipsWithEveryFlag covers a script that still has its own conch once after its line has moved
// to conch cron.
func TestNestedOnceOfSameJobFailsWithCronFlagAndSkipsWithEveryFlag(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster")
	requireShell(t)
	t.Parallel()
	c := startCluster(t)
	for _, tt := range []struct {
		outer, inner, schedule string
		code                   int
		says                   string
	}{
		{"a", "b", "--cron=@yearly", 0, "the work"},
		{"c", "c", "--cron=@yearly", 1, "c: not run, because the job calls itself"},
		{"d", "d", "--every=8784h", 0, "d: skipped, already started"}, // as in version 1.1
	} {
		got := runConch(timeoutContext(t, time.Minute), t.TempDir(), nil, "once", tt.outer, tt.schedule,
			"--tz=UTC", endpointsFlag(c), "--timeout=1m", "--",
			binary, "once", tt.inner, tt.schedule, "--tz=UTC", "--timeout=1m", "--", "echo", "the work")
		if got.code != tt.code || !strings.Contains(got.out+got.errors, tt.says) {
			t.Errorf("job %s nested in job %s exited with code %d and printed %q, want %d and output that contains %q",
				tt.inner, tt.outer, got.code, got.out+got.errors, tt.code, tt.says)
		}
	}
}

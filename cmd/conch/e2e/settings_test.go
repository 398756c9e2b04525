package e2e

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestSettingsReachAllNodesAndSurviveRestart checks that a cell's bootstrap settings reach all nodes, that the quota error names the
// remedy, and that changed settings survive a restart with different flags.
func TestSettingsReachAllNodesAndSurviveRestart(t *testing.T) {
	tier.Require(t, tier.CI, "starts real nodes")
	t.Parallel()
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: t.TempDir(), Args: []string{"--quota", "4MiB", "--history-age", "2h"}})
	must(t, err)
	closeAtCleanup(t, c)
	startAll(t, c)
	settings := func(wants string, args ...string) {
		t.Helper()
		waitForSuccess(t, fmt.Sprintf("conch settings %q to print %s", args, wants), func() error {
			o := runConch(timeoutContext(t, 30*time.Second), "", nil,
				append([]string{"settings", endpointsFlag(c), "-o", "json"}, args...)...)
			if o.code == 0 && !strings.Contains(o.out, wants) {
				return fmt.Errorf("it printed %s", o.out)
			}
			return o.err()
		})
	}
	settings(`{"history_age_ms":7200000,"history_revisions":500000,"quota_bytes":4194304}`)

	client := dialCluster(t, c)
	for i := 0; err == nil && i < 50; i++ {
		err = cluster.Put(timeoutContext(t, 30*time.Second), client, fmt.Sprint("k", i), make([]byte, 500<<10))
	}
	if !errors.Is(err, sdk.ErrNoSpace) {
		t.Fatalf("the writes that fill the quota ended with error %v, want ErrNoSpace", err)
	}
	for _, want := range []string{"until it is below 3.8 MiB", "conch settings"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("the quota error is %q, want it to contain %q", err, want)
		}
	}
	settings(`"quota_bytes":16777216`, "--quota", "16MiB")
	cluster.MustPut(t, client, "k", []byte("x"))

	must(t, c.KillAll())
	startAll(t, c)
	settings(`{"history_age_ms":7200000,"history_revisions":500000,"quota_bytes":16777216}`)
	checkSameState(t, c, client)
}

package e2e

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/tier"
)

// TestCellsCreateAndAuthEnableWaitForNewClusterToBootstrap runs commands that need a high feature level while a new cluster starts, as a
// setup script does.
func TestCellsCreateAndAuthEnableWaitForNewClusterToBootstrap(t *testing.T) {
	tier.Require(t, tier.CI, "starts clusters of real processes")
	t.Parallel()
	for _, command := range []string{"cells create billing", "auth enable --now --out admin"} {
		t.Run(strings.Fields(command)[0], func(t *testing.T) {
			c, dir, ctx := prepareCluster(t), t.TempDir(), timeoutContext(t, 2*time.Minute)
			run := func(timeout string) commandResult {
				return runConch(ctx, dir, nil, append(strings.Fields(command), endpointsFlag(c), "--timeout", timeout)...)
			}
			must(t, c.Nodes()[0].Start())
			waitForSuccess(t, "the first node to respond", func() error {
				return runConch(ctx, dir, nil, "status", endpointsFlag(c)).err()
			})
			if alone := run("500ms"); alone.code != 69 {
				t.Errorf("with one node of three running, conch %s exited with code %d, want 69: %s", command, alone.code, alone.errors)
			}

			var background sync.WaitGroup
			var got commandResult
			background.Go(func() { got = run("1m") })
			must(t, c.Launch(ctx)) // The health check of Start fails once authentication is enabled.
			background.Wait()
			must(t, got.err())
		})
	}
}

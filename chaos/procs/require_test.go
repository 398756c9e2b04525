//go:build linux

package procs

import (
	"os"
	"testing"

	"github.com/conch-lock/conch/internal/testing/testenv"
)

// requireNetwork names the environment variable that makes the test fail if root lacks the tools for network faults.
const requireNetwork = "REQUIRE_NETWORK"

// canBreakNetwork reports whether network faults are possible. Otherwise it reports the reason as a skipped subtest.
func canBreakNetwork(t *testing.T) (possible bool) {
	t.Run("network faults", func(t *testing.T) {
		testenv.RequireRoot(t, "it creates network namespaces")
		err := checkNetworkTools()
		if err != nil && os.Getenv(requireNetwork) != "" {
			t.Fatalf("%s is set, and the network cannot be broken here: %v", requireNetwork, err)
		}
		if err != nil {
			t.Skipf("%v: install iproute2 and nftables", err)
		}
		possible = true
	})
	return possible
}

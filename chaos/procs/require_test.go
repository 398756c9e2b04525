//go:build linux

package procs

import (
	"testing"

	"github.com/conch-lock/conch/testkit/testenv"
)

// canBreakNetwork reports whether network faults are possible. Otherwise it reports the reason as a skipped subtest.
func canBreakNetwork(t *testing.T) (possible bool) {
	t.Run("network faults", func(t *testing.T) {
		testenv.RequireRoot(t, "it creates network namespaces")
		err := checkNetworkTools()
		if err != nil {
			testenv.SkipMissing(t, "%v: install iproute2 and nftables", err)
		}
		possible = true
	})
	return possible
}

package sim

import (
	"slices"
	"testing"

	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/chaos/sim/invariants"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestSimulationsWithNestedLockRequestsViolateNoInvariant checks that runs with claims for several locks reach two situations: a claim
// overtakes a waiter that its caller blocks, and a cancelled grant passes its predecessor on to the next holder.
func TestSimulationsWithNestedLockRequestsViolateNoInvariant(t *testing.T) {
	tier.Require(t, tier.CI, "simulates more seeds of one workload")
	var all Tally
	wanted := []coverage.Situation{invariants.NestedClaimPassed, invariants.NestedClaimPassedAfterWaiting, invariants.PredecessorInherited}
	isMissing := func(s coverage.Situation) bool { return all.Situations[s] == 0 }
	const maxSeeds = 32 // The situations are rare, so the test goes on until each has occurred.
	for s := *from; s < *from+max(4, uint64(*seeds)/8) || (s < *from+maxSeeds && slices.ContainsFunc(wanted, isMissing)); s++ {
		r, err := Run(Config{Seed: s, Work: MultiLock | Exclusive | Shared, Versions: AllCurrent, Pace: 1})
		if err != nil {
			t.Fatal(err)
		}
		all.Add(&r.Tally)
	}
	for _, s := range wanted {
		if isMissing(s) {
			t.Errorf("no seed reached the situation %q, want at least one", s)
		}
	}
}

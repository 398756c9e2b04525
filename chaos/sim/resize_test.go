package sim

import (
	"testing"

	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/chaos/sim/invariants"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestSimulationsWithSemaphoreResizesViolateNoInvariant checks that runs with semaphores reach every situation of a resize.
func TestSimulationsWithSemaphoreResizesViolateNoInvariant(t *testing.T) {
	tier.Require(t, tier.CI, "simulates more seeds of one workload")
	var all Tally
	for s := *from; s < *from+max(5, uint64(*seeds)/8); s++ {
		r, err := Run(Config{Seed: s, Work: Permits, Versions: AllCurrent, Pace: 1})
		if err != nil {
			t.Fatal(err)
		}
		all.Add(&r.Tally)
	}
	for _, s := range []coverage.Situation{invariants.GrantedByResize, invariants.RejectedByResize, invariants.HeldOverCapacity} {
		if all.Situations[s] == 0 {
			t.Errorf("no seed reached the situation %q, want at least one", s)
		}
	}
}

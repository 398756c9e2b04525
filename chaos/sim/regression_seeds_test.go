package sim

import (
	"testing"

	"github.com/conch-lock/conch/testkit/tier"
)

// TestRegressionSeedsViolateNoInvariant runs the seeds that have found a defect.
func TestRegressionSeedsViolateNoInvariant(t *testing.T) {
	tier.Require(t, tier.CI, "simulates every regression seed")
	for _, g := range RegressionSeeds() {
		c, err := Parse(g.Run)
		if err != nil || g.Reason == "" {
			t.Fatalf("the regression seed %q has the parse error %v and the reason %q, want no error and a reason", g.Run, err, g.Reason)
		}
		if _, err := Run(c); err != nil {
			t.Errorf("%v\nthis regression seed was kept for: %s", err, g.Reason)
		}
	}
}

// TestRegressionSeedsUseWANLinksOnlyIfSpecified checks that no seed draws distant nodes unless its run says so. A seed that found a
// defect between near nodes would no longer reach it.
func TestRegressionSeedsUseWANLinksOnlyIfSpecified(t *testing.T) {
	for _, g := range RegressionSeeds() {
		c, err := Parse(g.Run)
		if err != nil {
			t.Fatal(err)
		}
		if settings, _ := c.faultPlan(); c.Links == 0 && settings.links == Distant {
			t.Errorf("the regression seed %q selects distant links at random, want an explicit links=near or links=distant", g.Run)
		}
	}
}

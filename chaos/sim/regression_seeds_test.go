package sim

import "testing"

// TestRegressionSeeds runs the seeds that have found a defect.
func TestRegressionSeeds(t *testing.T) {
	for _, g := range RegressionSeeds() {
		c, err := Parse(g.Run)
		if err != nil || g.Reason == "" {
			t.Fatalf("%+v: %v", g, err)
		}
		if _, err := Run(c); err != nil {
			t.Errorf("%v\nit failed once before: %s", err, g.Reason)
		}
	}
}

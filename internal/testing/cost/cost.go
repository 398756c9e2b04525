// Package cost lets tests assert upper limits on allocations and bytes. Unlike timings, these counts are the same on every
// machine.
package cost

import "testing"

// AtMost fails the test if a cost exceeds the limit most. AtMost also logs the cost, so that the limit can be lowered when
// the cost falls.
func AtMost(t testing.TB, what string, got, most float64) {
	t.Helper()
	t.Logf("%s: %.2f, at most %.2f", what, got, most)
	if got > most {
		t.Errorf("%s: %.2f, at most %.2f are wanted", what, got, most)
	}
}

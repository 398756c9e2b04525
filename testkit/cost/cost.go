// Package cost lets tests assert upper limits on allocations and bytes. Unlike timings, these counts are the same on every
// machine.
package cost

import (
	"runtime"
	"testing"
)

// AtMost fails the test if a cost exceeds the limit most. AtMost also logs the cost, so that the limit can be lowered when
// the cost falls.
func AtMost(t testing.TB, what string, got, most float64) {
	t.Helper()
	t.Logf("%s: %.2f, at most %.2f", what, got, most)
	if got > most {
		t.Errorf("%s: %.2f, at most %.2f are wanted", what, got, most)
	}
}

// LiveBytes returns the size of the reachable heap. It collects twice, because pools keep their contents for one collection.
func LiveBytes() float64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

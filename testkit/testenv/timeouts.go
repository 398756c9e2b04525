package testenv

import (
	"testing"
	"time"
)

// Timeout is how long a test waits for something that must happen. The value is long enough for a machine that is
// overloaded twentyfold.
const Timeout = 3 * time.Minute

// ScaleTimeout returns a timeout for an operation that takes at most d on an idle machine.
func ScaleTimeout(d time.Duration) time.Duration { return max(d, min(20*d, Timeout)) }

// CheckElapsed fails the test if more than limit has passed since began. The test runs in virtual time, or calls [RequireIdle].
func CheckElapsed(t testing.TB, began time.Time, limit time.Duration, what string) {
	t.Helper()
	if took := time.Since(began); took > limit {
		t.Errorf("%s took %v, want at most %v", what, took, limit)
	}
}

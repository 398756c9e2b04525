package sdk

import (
	"math/rand/v2"
	"testing"
	"time"
)

// TestClockCountsSuspensionsAndIgnoresWallClock checks that the clock counts every system suspension and ignores every adjustment of the
// wall clock, at whichever point between its clock readings they happen.
func TestClockCountsSuspensionsAndIgnoresWallClock(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		monotonic, wall, boot := time.Duration(0), 56*365*24*time.Hour, time.Hour
		quiet, calls := false, 0
		pass := func() {
			d := time.Duration(rng.IntN(1000))
			switch n := rng.IntN(30); {
			case quiet:
			case n == 0: // The machine is suspended.
				slept := time.Millisecond << rng.IntN(25)
				wall, boot = wall+slept, boot+slept
			case n == 1:
				wall += time.Duration(rng.Int64N(int64(2*time.Hour))) - time.Hour
			case n < 6: // the thread is interrupted
				d = time.Duration(rng.IntN(int(10 * time.Millisecond)))
			}
			monotonic, wall, boot = monotonic+d, wall+d, boot+d
		}
		now := newCachedBootClock(func() (time.Duration, time.Duration) {
			pass()
			w := wall // time.Now reads the wall clock first.
			pass()
			return monotonic, w
		}, func() time.Duration {
			calls++
			pass()
			return boot
		})
		var last time.Duration
		for range 500 {
			before := boot
			got := now()
			if got < before-2*clockSlack || got > boot {
				t.Fatalf("seed %d: the clock shows %v, want a boot time from %v to %v", seed, got, before-2*clockSlack, boot)
			}
			if got < last {
				t.Fatalf("seed %d: the clock went backwards from %v to %v", seed, last, got)
			}
			last = got
		}
		quiet = true
		now()
		calls = 0
		for range 100 {
			now()
		}
		if calls > 0 {
			t.Fatalf("seed %d: the clock made %d system calls without a suspension or adjustment, want 0", seed, calls)
		}
	}
}

//go:build unix

package child

import (
	"fmt"
	"math"
	"time"

	"golang.org/x/sys/unix"
)

// boottime returns the time of bootClock in nanoseconds. That clock is the same for all processes.
func boottime() (int64, error) {
	var ts unix.Timespec
	if err := unix.ClockGettime(bootClock, &ts); err != nil {
		return 0, fmt.Errorf("cannot read the system clock: %w", err)
	}
	return ts.Nano(), nil
}

// boottimeOrMax returns the boot time, or the largest possible time if the clock cannot be read. All deadlines then count as
// passed, because CMD must not run without a clock.
func boottimeOrMax() int64 {
	now, err := boottime()
	if err != nil {
		return math.MaxInt64
	}
	return now
}

// addSaturating adds d to a boot time, and returns the largest possible time on overflow.
func addSaturating(at int64, d time.Duration) int64 {
	if sum := at + int64(d); sum >= at {
		return sum
	}
	return math.MaxInt64
}

// limitTimeout shortens a timeout so that it ends no later than the boot time end, unless end is 0.
func limitTimeout(timeout time.Duration, end int64) time.Duration {
	if end == 0 {
		return timeout
	}
	return min(timeout, time.Duration(end-boottimeOrMax()))
}

// boottimeOf converts t to a boot time. A system suspend between the two clock readings can only make the result earlier, which
// is safe.
func boottimeOf(t time.Time) (int64, error) {
	now, err := boottime()
	if err != nil {
		return 0, err
	}
	return now + int64(time.Until(t)), nil
}

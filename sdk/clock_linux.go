package sdk

import (
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// clockSlack is how exactly a suspension is counted.
const clockSlack = 100 * time.Microsecond

// bootClock follows CLOCK_BOOTTIME, which goes on while the machine is suspended: a laptop that slept must find its sessions
// over when it wakes.
func bootClock() (func() time.Duration, error) {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		return nil, err
	}
	origin := time.Now()
	return counting(func() (monotonic, wall time.Duration) {
		now := time.Now()
		return now.Sub(origin), time.Duration(now.UnixNano())
	}, func() time.Duration {
		var ts unix.Timespec
		// It was readable above, with the same arguments: it cannot fail now.
		_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts)
		return time.Duration(ts.Nano())
	}), nil
}

// counting returns a clock that follows boot, which takes a system call, by the clocks of read, which take none. The kernel
// adds a suspension to the boot clock and to the wall clock, but not to the monotonic one. So boot is read again only when
// the distance between the other two has changed.
func counting(read func() (monotonic, wall time.Duration), boot func() time.Duration) func() time.Duration {
	var mu sync.Mutex
	var known bool
	var distance, ahead time.Duration // of the wall clock and of boot, from the monotonic clock
	var last time.Duration
	return func() time.Duration {
		mu.Lock()
		defer mu.Unlock()
		now, wall := read()
		if known && (wall-now-distance).Abs() <= clockSlack {
			last = max(last, now+ahead)
			return last
		}
		since := boot()
		after, wallAfter := read()
		// The distances count only if neither an interruption nor a suspension came between the readings.
		known = after-now <= clockSlack && (wallAfter-wall).Abs() <= clockSlack
		distance, ahead, last = wallAfter-after, since-after, max(last, since)
		return last
	}
}

package testenv

import (
	"sync/atomic"
	"testing"
	"time"
)

// Timeout is how long a test waits for something that must happen. The value is long enough for a machine that is
// overloaded twentyfold.
const Timeout = 3 * time.Minute

// ScaleTimeout returns a timeout for an operation that takes at most d on an idle machine.
func ScaleTimeout(d time.Duration) time.Duration { return max(d, min(20*d, Timeout)) }

// A Stopwatch measures elapsed time, and discounts delays caused by a busy machine.
type Stopwatch struct {
	began           time.Time
	schedulingDelay atomic.Int64 // the total scheduling delay of the sampling goroutine, in nanoseconds
}

const (
	sampleInterval = 10 * time.Millisecond // how often a Stopwatch samples the scheduling delay
	timerSlack     = 2 * time.Millisecond  // how late timers fire on an idle machine
)

// StartStopwatch starts a Stopwatch, which runs until the end of the test.
func StartStopwatch(t testing.TB) *Stopwatch {
	w := &Stopwatch{began: time.Now()}
	ended, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for {
			asked := time.Now()
			select {
			case <-time.After(sampleInterval):
				if late := time.Since(asked) - sampleInterval; late > timerSlack {
					w.schedulingDelay.Add(int64(late))
				}
			case <-ended:
				return
			}
		}
	}()
	t.Cleanup(func() {
		close(ended)
		<-done
	})
	return w
}

// busyFactor multiplies the deducted scheduling delay, because the processes and goroutines of a test wait for each other.
const busyFactor = 5

// Adjusted returns the time since the start, less an allowance for a busy machine. On an idle machine the result equals
// the elapsed time. Use Adjusted to limit a statistic of several measurements.
func (w *Stopwatch) Adjusted() time.Duration {
	return max(0, time.Since(w.began)-busyFactor*time.Duration(w.schedulingDelay.Load()))
}

// AtMost fails the test if the adjusted time since the start exceeds d.
func (w *Stopwatch) AtMost(t testing.TB, d time.Duration, what string) {
	t.Helper()
	if w.Adjusted() > d {
		t.Errorf("%s took %v, want at most %v; the machine was busy for %v of that time",
			what, time.Since(w.began), d, time.Duration(w.schedulingDelay.Load()))
	}
}

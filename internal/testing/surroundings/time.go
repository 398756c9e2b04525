package surroundings

import (
	"sync/atomic"
	"testing"
	"time"
)

// Patience is how long a test waits for what must happen. Only a fault uses it up: a machine
// with twenty times as much to do as it can is still faster.
const Patience = 3 * time.Minute

// Patient is the bound for something that an idle machine does within d.
func Patient(d time.Duration) time.Duration { return max(d, min(20*d, Patience)) }

// A Stopwatch tells what is slow from a machine that is busy.
type Stopwatch struct {
	began time.Time
	lost  atomic.Int64 // nanoseconds for which a goroutine that wanted to run did not
}

const (
	lookEvery = 10 * time.Millisecond // how often a Stopwatch asks to run
	slack     = 2 * time.Millisecond  // how late timers are on an idle machine
)

// Start starts one, which runs until the end of the test.
func Start(t testing.TB) *Stopwatch {
	w := &Stopwatch{began: time.Now()}
	ended, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for {
			asked := time.Now()
			select {
			case <-time.After(lookEvery):
				if late := time.Since(asked) - lookEvery; late > slack {
					w.lost.Add(int64(late))
				}
			case <-ended:
				return
			}
		}
	}()
	t.Cleanup(func() { close(ended); <-done })
	return w
}

// AtMost fails the test if more than d has passed since the start, and the machine was not
// too busy for it: time that was lost counts five times, since the work of several processes
// and goroutines waits for each other.
func (w *Stopwatch) AtMost(t testing.TB, d time.Duration, what string) {
	t.Helper()
	took, lost := time.Since(w.began), time.Duration(w.lost.Load())
	if took > d+5*lost {
		t.Errorf("%s took %v, at most %v are wanted; the machine was busy for %v of it", what, took, d, lost)
	}
}

package bubble

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
)

// Test runs f in a new bubble, as [synctest.Test] does. With the race detector, the process uses one CPU until f has ended.
//
// If f skips, Test skips t, whereas synctest.Test would report a pass.
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	if raceEnabled {
		oneCPU.acquire()
		defer oneCPU.release()
	}
	var inner *testing.T
	synctest.Test(t, func(t *testing.T) {
		inner = t
		f(t)
	})
	if inner.Skipped() {
		t.SkipNow() // The message is already in the log of t.
	}
}

// oneCPU is shared by the bubbles of parallel tests.
var oneCPU cpuLimit

// cpuLimit keeps GOMAXPROCS at 1 while it has holders.
type cpuLimit struct {
	mu       sync.Mutex
	holders  int
	previous int // GOMAXPROCS before the first holder
}

func (l *cpuLimit) acquire() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.holders == 0 {
		l.previous = runtime.GOMAXPROCS(1)
	}
	l.holders++
}

func (l *cpuLimit) release() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.holders--
	if l.holders == 0 {
		runtime.GOMAXPROCS(l.previous)
	}
}

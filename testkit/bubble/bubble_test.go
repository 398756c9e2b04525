package bubble

import (
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// TestSynctestWrapperFiresConcurrentTimersAndRestoresGOMAXPROCS aborts the race detector if it runs in a bubble with several CPUs.
func TestSynctestWrapperFiresConcurrentTimersAndRestoresGOMAXPROCS(t *testing.T) {
	const goroutines, timers = 100, 1000
	before := runtime.GOMAXPROCS(0)
	var fired atomic.Int64
	Test(t, func(*testing.T) {
		var wg sync.WaitGroup
		for range goroutines {
			wg.Go(func() {
				for range timers {
					<-time.After(0)
				}
				fired.Add(timers)
			})
		}
		wg.Wait()
	})
	if got := fired.Load(); got != goroutines*timers {
		t.Errorf("%d timers fired, want %d", got, goroutines*timers)
	}
	if got := runtime.GOMAXPROCS(0); got != before {
		t.Errorf("GOMAXPROCS is %d after the bubble, want %d", got, before)
	}
}

func TestCPULimitLastsUntilLastHolderReleasesIt(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(3))
	var limit cpuLimit
	limit.acquire()
	limit.acquire()
	for _, want := range []int{1, 3} {
		limit.release()
		if got := runtime.GOMAXPROCS(0); got != want {
			t.Errorf("GOMAXPROCS is %d while the CPU limit has %d holders, want %d", got, limit.holders, want)
		}
	}
}

// The test runs itself in a child process, because the skip message is visible only in the output.
func TestSkipInsideBubbleSkipsTestAndKeepsMessage(t *testing.T) {
	const childVariable = "BUBBLE_TEST_CHILD"
	if os.Getenv(childVariable) != "" {
		Test(t, func(t *testing.T) { t.Skip("the reason") })
		return
	}
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), childVariable+"=1")
	output, err := child.CombinedOutput()
	if want := ": the reason\n--- SKIP: " + t.Name(); err != nil || !strings.Contains(string(output), want) {
		t.Errorf("the skipped test printed %q and returned the error %v, want %q and no error", output, err, want)
	}
}

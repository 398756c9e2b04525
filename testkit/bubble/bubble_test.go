package bubble

import (
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// The tests in virtual time rely on the race detector accepting timers that fire on several CPUs.
func TestConcurrentTimersAllFireInBubble(t *testing.T) {
	const goroutines, timers = 100, 1000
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

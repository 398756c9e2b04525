package eventloop

import (
	"errors"
	"testing"
)

// TestConcurrentWaitsForNextLoopIterationQueueOnlyOneCallback checks that all waiters share one queued function, that a later waiter gets a
// new turn, and that an error leaves no function pending.
func TestConcurrentWaitsForNextLoopIterationQueueOnlyOneCallback(t *testing.T) {
	var queue []func()
	do := func(f func()) error {
		queue = append(queue, f)
		return nil
	}
	var all turnWaiter
	asked := func() <-chan struct{} {
		t.Helper()
		c, err := all.wait(do)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	over := func(c <-chan struct{}) bool {
		select {
		case <-c:
			return true
		default:
			return false
		}
	}
	var first []<-chan struct{}
	for range 1000 {
		first = append(first, asked())
	}
	if len(queue) != 1 {
		t.Fatalf("1000 waiters queued %d functions, want 1", len(queue))
	}
	queue[0]()
	second := asked()
	for _, c := range first {
		if !over(c) {
			t.Fatal("a waiter still waits after the queued function has run")
		}
	}
	if over(second) || len(queue) != 2 {
		t.Fatalf("a later waiter has done = %v with %d queued functions, want false and 2", over(second), len(queue))
	}
	queue[1]()
	if !over(second) {
		t.Error("the later waiter still waits after the second queued function has run")
	}
	busy := errors.New("busy")
	if _, err := all.wait(func(func()) error { return busy }); err != busy {
		t.Errorf("wait with a full queue returned the error %v, want %q", err, busy)
	}
	if c := asked(); over(c) || len(queue) != 3 {
		t.Errorf("a waiter after the error has done = %v with %d queued functions, want false and 3", over(c), len(queue))
	}
}

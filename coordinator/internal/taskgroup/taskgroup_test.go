package taskgroup

import (
	"context"
	"testing"
)

// TestStopWaitsForRunningTasksAndPreventsNewOnes checks that Stop waits for the running goroutines, and that no goroutine starts after
// Cancel.
func TestStopWaitsForRunningTasksAndPreventsNewOnes(t *testing.T) {
	w, ended, late := New(), false, false
	w.Go(func(ctx context.Context) {
		<-ctx.Done()
		w.Go(func(context.Context) { late = true })
		ended = true
	})
	w.Stop()
	if !ended {
		t.Error("Stop returned before the running task had ended, want it to wait")
	}
	if late {
		t.Error("a task that was added during Stop has run, want it not to start")
	}
}

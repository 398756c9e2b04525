package taskgroup

import (
	"context"
	"testing"
)

// TestStopWaitsAndStartsNoNewGoroutine checks that Stop waits for the running goroutines, and that no goroutine starts after Cancel.
func TestStopWaitsAndStartsNoNewGoroutine(t *testing.T) {
	w, ended, late := New(), false, false
	w.Go(func(ctx context.Context) {
		<-ctx.Done()
		w.Go(func(context.Context) { late = true })
		ended = true
	})
	w.Stop()
	if !ended || late {
		t.Errorf("after Stop, the running task has ended = %v and a later task has run = %v, want true and false", ended, late)
	}
}

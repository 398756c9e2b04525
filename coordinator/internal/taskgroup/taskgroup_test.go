package taskgroup

import (
	"context"
	"testing"
)

// TestWork checks that Stop waits for the running goroutines, and that no goroutine starts after Cancel.
func TestWork(t *testing.T) {
	w, ended, late := New(), false, false
	w.Go(func(ctx context.Context) {
		<-ctx.Done()
		w.Go(func(context.Context) { late = true })
		ended = true
	})
	w.Stop()
	if !ended || late {
		t.Errorf("the first has ended: %v; a later one has run: %v", ended, late)
	}
}

package coordinator

import (
	"context"
	"testing"
)

// TestWork: end waits for what has started, and nothing starts after cancel.
func TestWork(t *testing.T) {
	w, ended, late := newWork(), false, false
	w.background(func(ctx context.Context) {
		<-ctx.Done()
		w.background(func(context.Context) { late = true })
		ended = true
	})
	if w.end(); !ended || late {
		t.Errorf("the first has ended: %v; a later one has run: %v", ended, late)
	}
}

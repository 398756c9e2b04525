package logging

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/bubble"
)

func TestFullLogQueueDropsLinesInsteadOfBlocking(t *testing.T) {
	bubble.Test(t, func(t *testing.T) { // In virtual time, a slow machine cannot make Close time out.
		gate := make(chan struct{})
		var got strings.Builder
		w := NewQueuedWriter(writerFunc(func(p []byte) (int, error) {
			<-gate
			return got.Write(p)
		}))
		const lines = maxQueuedLines + 101 // the writer has already taken one line from the queue
		for range lines {
			if _, err := w.Write([]byte("line\n")); err != nil {
				t.Fatal(err)
			}
		}
		dropped := w.Dropped()
		if dropped < 100 || dropped > 101 {
			t.Errorf("%d of %d lines were dropped with a queue of %d, want 100 or 101", dropped, lines, maxQueuedLines)
		}
		close(gate)
		w.Close()
		if n := strings.Count(got.String(), "\n"); n != lines-int(dropped) {
			t.Errorf("%d lines were written after %d were dropped, want %d", n, dropped, lines-int(dropped))
		}
	})
}

type writerFunc func(p []byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

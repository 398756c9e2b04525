package app

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/bubble"
)

// gatedWriter blocks until its gate is closed, and then takes a millisecond for each write.
type gatedWriter struct {
	gate chan struct{}
	text strings.Builder
}

func (w *gatedWriter) Write(p []byte) (int, error) {
	<-w.gate
	time.Sleep(time.Millisecond)
	return w.text.Write(p)
}

func TestStalledLogDelaysOnceAndLaterGetsQueuedMessagesAndDropCount(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		to := &gatedWriter{gate: make(chan struct{})}
		log, began := &LogWriter{To: to}, time.Now()
		a, b := strings.Repeat("a", maxQueuedLogBytes/2), strings.Repeat("b", maxQueuedLogBytes/2)
		for _, message := range []string{"first\n", a, b, "dropped\n", "dropped\n"} {
			_, _ = io.WriteString(log, message)
		}
		log.Flush()
		if took, want := time.Since(began), logStallTimeout+outputWriteTimeout; took != want {
			t.Errorf("five messages and a flush took %v on a stalled log, want %v", took, want)
		}
		close(to.gate)
		log.Flush()
		_, _ = io.WriteString(log, "last\n") // The log works again, so this message needs no flush.
		got := strings.Replace(to.text.String(), a+b, "queued\n", 1)
		if want := "first\nqueued\nconch: standard error was blocked; dropped messages: 2\nlast\n"; got != want {
			t.Errorf("the log has %.200q, want %q", got, want)
		}
	})
}

package app

import (
	"bytes"
	"fmt"
	"io"
	"sync"
	"time"
)

const (
	// logStallTimeout is how long a message may take before the log counts as stalled.
	logStallTimeout = 100 * time.Millisecond
	// maxQueuedLogBytes limits the messages that wait for a stalled log. Further messages are dropped.
	maxQueuedLogBytes = 1 << 20
)

// LogWriter writes the messages of a command that supervises programs, which must continue if nothing reads its log. Normally Write
// waits for the message, which keeps the order between the messages and the output of the programs. While the log is stalled, Write
// only queues the message. A LogWriter is safe for concurrent use.
type LogWriter struct {
	To io.Writer

	mu          sync.Mutex
	queue       [][]byte
	queuedBytes int
	dropped     int           // messages that were dropped after the last queued message
	drained     chan struct{} // closed when all messages have been written; nil if no message is pending
	stallsAt    time.Time     // when Write stops waiting for drained
}

// Write implements io.Writer. It never fails.
func (w *LogWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	if w.dropped > 0 || w.queuedBytes+len(p) > maxQueuedLogBytes {
		w.dropped++
	} else {
		w.queue, w.queuedBytes = append(w.queue, bytes.Clone(p)), w.queuedBytes+len(p)
	}
	if w.drained == nil {
		w.drained, w.stallsAt = make(chan struct{}), time.Now().Add(logStallTimeout)
		go w.drain() // Flush waits for this goroutine, unless the log is stalled.
	}
	timeout := time.Until(w.stallsAt)
	w.mu.Unlock()
	w.wait(timeout)
	return len(p), nil
}

// Flush waits until the queued messages have been written, for at most outputWriteTimeout.
func (w *LogWriter) Flush() { w.wait(outputWriteTimeout) }

func (w *LogWriter) wait(timeout time.Duration) {
	w.mu.Lock()
	drained := w.drained
	w.mu.Unlock()
	if drained == nil {
		return
	}
	select {
	case <-drained:
	case <-time.After(timeout):
	}
}

func (w *LogWriter) drain() {
	for message, ok := w.next(); ok; message, ok = w.next() {
		_, _ = w.To.Write(message) // There is no other place to report a failure.
	}
}

// next removes the oldest message from the queue. If ok is false, no message is left, and drain must return.
func (w *LogWriter) next() (message []byte, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case len(w.queue) > 0:
		message, w.queue = w.queue[0], w.queue[1:]
		w.queuedBytes -= len(message)
	case w.dropped > 0:
		message = fmt.Appendf(nil, "conch: standard error was blocked; dropped messages: %d\n", w.dropped)
		w.dropped = 0
	default:
		close(w.drained)
		w.queue, w.drained = nil, nil
		return nil, false
	}
	return message, true
}

package wire

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"time"
)

// pair returns both ends of a connection.
func pair(t *testing.T) (near, far net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	near, err = net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	far, err = l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		near.Close()
		far.Close()
	})
	return near, far
}

// queue holds pieces that wait to be written.
type queue struct {
	w      *Sender
	wake   chan struct{}
	mu     sync.Mutex
	pieces [][]byte
}

func newQueue(w *Sender) *queue { return &queue{w: w, wake: make(chan struct{}, 1)} }

func (q *queue) put(p []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pieces = append(q.pieces, p)
}

// next implements [Next].
func (q *queue) next() (bool, error) {
	q.mu.Lock()
	if len(q.pieces) == 0 {
		q.mu.Unlock()
		return false, nil
	}
	p := q.pieces[0]
	q.pieces = q.pieces[1:]
	q.mu.Unlock()
	_, err := q.w.Write(p)
	return true, err
}

// fill writes with WriteInline until the kernel does not accept everything.
func (q *queue) fill(t *testing.T) (written []byte) {
	t.Helper()
	for i := byte(0); ; i++ {
		p := bytes.Repeat([]byte{i}, 100_000)
		written = append(written, p...)
		q.put(p)
		if !q.w.WriteInline(q.next) {
			return written
		}
	}
}

// TestWriteInlineNeverBlocksAndKeepsOrder checks that WriteInline never blocks, that the writer goroutine writes the rest, and that
// all messages arrive in queue order.
func TestWriteInlineNeverBlocksAndKeepsOrder(t *testing.T) {
	near, far := pair(t)
	direct := 0
	w := NewSender(near, near, func(n int) { direct += n })
	q := newQueue(w)
	want := q.fill(t)
	if direct == 0 || direct >= len(want) {
		t.Fatalf("WriteInline wrote %d of %d bytes, want some but not all", direct, len(want))
	}
	q.put([]byte("the end"))
	want = append(want, "the end"...)
	if w.WriteInline(q.next) {
		t.Fatal("WriteInline = true while earlier bytes are still unwritten, want false")
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		done <- w.Run(ctx, q.wake, nil, q.next)
		near.Close()
	}()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(far, got); err != nil || !bytes.Equal(got, want) {
		t.Errorf("reading the %d sent bytes returned the error %v, and the received bytes match: %t; want no error and a match",
			len(want), err, bytes.Equal(got, want))
	}
	stop()
	if err := <-done; err != nil {
		t.Errorf("Run returned the error %v after its context was canceled, want no error", err)
	}
	q.put([]byte("late"))
	if w.WriteInline(q.next) {
		t.Error("WriteInline = true after the end of Run, want false")
	} else if len(q.pieces) != 1 {
		t.Errorf("WriteInline after the end of Run left %d messages queued, want 1", len(q.pieces))
	}
}

// TestConcurrentWritersLoseNoMessage checks that no message is lost or duplicated when the goroutines that queue messages and the writer
// goroutine take turns writing.
func TestConcurrentWritersLoseNoMessage(t *testing.T) {
	const writers, each = 8, 500
	near, far := pair(t)
	w := NewSender(near, near, func(int) {})
	q := newQueue(w)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	done := make(chan error, 1)
	go func() { done <- w.Run(ctx, q.wake, func() {}, q.next) }()
	for i := range byte(writers) {
		go func() {
			for range each {
				q.put([]byte{i})
				if !w.WriteInline(q.next) {
					select {
					case q.wake <- struct{}{}:
					default:
					}
				}
			}
		}()
	}
	got := make([]byte, writers*each)
	if _, err := io.ReadFull(far, got); err != nil {
		t.Fatal(err)
	}
	for i := range byte(writers) {
		if n := bytes.Count(got, []byte{i}); n != each {
			t.Errorf("%d messages of writer %d arrived, want %d", n, i, each)
		}
	}
	stop()
	if err := <-done; err != nil {
		t.Errorf("Run returned the error %v after its context was canceled, want no error", err)
	}
}

// TestNothingIsWrittenAfterFailedWrite checks that nothing more is written after a failed write.
func TestNothingIsWrittenAfterFailedWrite(t *testing.T) {
	near, _ := pair(t)
	w := NewSender(near, near, func(int) {})
	q := newQueue(w)
	q.fill(t)
	if err := near.SetWriteDeadline(time.Now()); err != nil {
		t.Fatal(err)
	}
	if err := w.Run(t.Context(), q.wake, nil, q.next); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("Run on a connection past its deadline returned %v, want %v", err, os.ErrDeadlineExceeded)
	}
	if err := near.SetWriteDeadline(time.Time{}); err != nil {
		t.Fatal(err)
	}
	if n, err := w.Write([]byte("the end")); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("Write after a failed write returned %d bytes, error %v, want the error %v", n, err, os.ErrDeadlineExceeded)
	}
}

// TestErrorFromNextCallbackStopsWriter checks that an error from the Next callback in WriteInline stops the writer goroutine, and that
// nothing is written afterwards.
func TestErrorFromNextCallbackStopsWriter(t *testing.T) {
	near, _ := pair(t)
	w := NewSender(near, near, func(int) {})
	failed, calls := errors.New("failed"), 0
	next := func() (bool, error) {
		calls++
		return false, failed
	}
	for range 2 {
		if w.WriteInline(next) {
			t.Error("WriteInline = true after its callback failed, want false so that the writer goroutine gets the error")
		}
	}
	if err := w.Run(t.Context(), nil, nil, next); err != failed || calls != 1 {
		t.Errorf("Run returned the error %v after %d calls of the callback, want the error %q after 1 call", err, calls, failed)
	}
}

func TestWriteToClosedConnectionFails(t *testing.T) {
	near, _ := pair(t)
	w := NewSender(near, near, func(int) {})
	near.Close()
	q := newQueue(w)
	q.put([]byte("x"))
	if w.WriteInline(q.next) {
		t.Error("WriteInline = true on a closed connection, want false")
	}
	if err := w.Run(t.Context(), q.wake, nil, q.next); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Run on a closed connection returned %v, want %v", err, net.ErrClosed)
	}
}

// TestWriteInlineWritesNothingToConnectionThatMayBlock checks that WriteInline writes nothing to a connection on which any write may block.
func TestWriteInlineWritesNothingToConnectionThatMayBlock(t *testing.T) {
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	w := NewSender(a, a, func(int) {})
	if w.WriteInline(func() (bool, error) {
		t.Error("WriteInline called its callback for a pipe, on which a write may block, want no call")
		return false, nil
	}) {
		t.Error("WriteInline = true for a pipe, want false")
	}
}

package wire

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
)

// Next writes the next message or batch of a queue with [Sender.Write]. It reports
// false when the queue is empty. It is never called twice at the same time.
type Next func() (wrote bool, err error)

// Sender writes queued messages to one connection.
//
// A write may block, so each connection has a writer goroutine ([Sender.Run]). Most
// writes do not block, because the kernel has room, and waking a goroutine takes
// longer than they do. So the goroutine that queued a message writes it itself
// ([Sender.Now]) and leaves to the writer goroutine what the kernel did not accept.
//
// Queue and protocol belong to the caller: a [Next] takes from the one and encodes in
// the other.
type Sender struct {
	blocking io.Writer       // writes, and blocks until everything is written
	raw      syscall.RawConn // nil: every write may block
	count    func(n int)     // gets the number of bytes written to raw

	turn sync.Mutex // held while Next runs
	err  error      // of Next, guarded by turn: it is not called again

	direct atomic.Bool // Next runs in Now, so that Write must not block
	behind atomic.Bool // rest is not empty, or was lost

	mu      sync.Mutex
	rest    []byte // bytes that the kernel did not accept; they go out first
	restErr error  // why some of those were never written: nothing may follow them
}

// NewSender returns the writer of a connection. blocking writes to the connection the
// ordinary way, and count gets the number of bytes written any other way.
func NewSender(c net.Conn, blocking io.Writer, count func(n int)) *Sender {
	w := &Sender{blocking: blocking, count: count}
	if tcp, ok := c.(*net.TCPConn); ok && canWriteDirectly { // not TLS, whose records cannot be cut anywhere
		w.raw, _ = tcp.SyscallConn()
	}
	return w
}

// Run writes the whole queue, and again whenever wake has an element. It returns the
// first error of next, or nil when ctx ends while nothing is queued. Nothing is written
// by Now after that. Run calls gather, which may be nil, before each call of next.
func (w *Sender) Run(ctx context.Context, wake <-chan struct{}, gather func(), next Next) error {
	for {
		if gather != nil {
			gather()
		}
		wrote, err := w.write(next)
		switch {
		case err != nil:
			return err
		case wrote:
			continue
		}
		select {
		case <-wake:
		case <-ctx.Done():
			w.end()
			return nil
		}
	}
}

// write writes what the kernel did not accept before, and then calls next.
func (w *Sender) write(next Next) (wrote bool, err error) {
	w.turn.Lock()
	defer w.turn.Unlock()
	if w.err == nil {
		w.err = w.catchUp()
	}
	if w.err == nil {
		wrote, w.err = next()
	}
	return wrote, w.err
}

// end keeps Now from writing.
func (w *Sender) end() {
	w.turn.Lock()
	defer w.turn.Unlock()
	if w.err == nil {
		w.err = net.ErrClosed
	}
}

// Now calls next once on the caller's goroutine, without blocking. It reports false
// when something is left to the writer goroutine, which the caller has to wake.
func (w *Sender) Now(next Next) bool {
	if w.raw == nil || !w.turn.TryLock() {
		return false
	}
	defer w.turn.Unlock()
	if w.err != nil || w.behind.Load() {
		return false
	}
	w.direct.Store(true)
	_, w.err = next()
	w.direct.Store(false)
	return w.err == nil && !w.behind.Load()
}

// Write implements [io.Writer], for Next and for what the protocol writes by itself.
func (w *Sender) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.direct.Load() {
		return w.writeDirectly(p)
	}
	if err := w.writeRest(); err != nil {
		return 0, err
	}
	return w.blocking.Write(p)
}

// writeDirectly writes what the kernel accepts at once, and keeps the rest. It needs mu.
func (w *Sender) writeDirectly(p []byte) (n int, err error) {
	if w.restErr != nil {
		return 0, w.restErr
	}
	if len(w.rest) == 0 {
		if n, err = w.tryWrite(p); err != nil {
			return n, err
		}
	}
	w.rest = append(w.rest, p[n:]...)
	w.behind.Store(len(w.rest) > 0)
	return len(p), nil
}

// catchUp writes the rest and blocks until that is done.
func (w *Sender) catchUp() error {
	if !w.behind.Load() {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.writeRest()
}

// writeRest needs mu.
func (w *Sender) writeRest() error {
	rest := w.rest
	if w.restErr != nil || len(rest) == 0 {
		return w.restErr
	}
	w.rest = nil
	if _, w.restErr = w.blocking.Write(rest); w.restErr == nil {
		w.behind.Store(false)
	}
	return w.restErr
}

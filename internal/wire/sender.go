package wire

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
)

// Next writes the next message or batch from the caller's queue with [Sender.Write]. It returns false if the queue is empty. A
// Sender never calls it concurrently.
type Next func() (wrote bool, err error)

// Sender writes queued messages to one connection.
//
// A write may block, so each connection has a writer goroutine ([Sender.Run]). But most writes fit into the kernel's buffer, and
// take less time than waking a goroutine. So the goroutine that queued a message writes the message itself ([Sender.WriteInline]), and
// leaves only the bytes that the kernel did not accept to the writer goroutine.
//
// The caller owns the queue and the encoding, and supplies both through a [Next] function.
type Sender struct {
	blocking   io.Writer       // blocks until all bytes are written
	raw        syscall.RawConn // for non-blocking writes; nil if the connection does not support them
	countBytes func(n int)     // called with the number of bytes written to raw

	nextMu sync.Mutex // held while Next runs
	err    error      // the first error, after which Next is not called again; guarded by nextMu

	nonBlocking atomic.Bool // Now is calling Next, so Write must not block
	hasUnsent   atomic.Bool // unsent is not empty, or writing it has failed

	mu        sync.Mutex
	unsent    []byte // bytes that the kernel did not accept, which must be written first
	unsentErr error  // why unsent bytes were lost; nothing may be written after that
}

// NewSender returns a Sender for a connection. blocking performs ordinary, blocking writes to the connection. count is called
// with the number of bytes of each write that bypasses blocking.
func NewSender(c net.Conn, blocking io.Writer, count func(n int)) *Sender {
	w := &Sender{blocking: blocking, countBytes: count}
	if tcp, ok := c.(*net.TCPConn); ok && canWriteDirectly { // TLS is excluded, because its records cannot be split at arbitrary bytes.
		w.raw, _ = tcp.SyscallConn()
	}
	return w
}

// Run is the writer goroutine. It writes the whole queue, and does so again whenever wake is signaled. It returns the first
// error from next, or nil if ctx is done while the queue is empty. After that, Now writes nothing. If gather is not nil, Run
// calls it before each call of next.
func (w *Sender) Run(ctx context.Context, wake <-chan struct{}, gather func(), next Next) error {
	for {
		if gather != nil {
			gather()
		}
		wrote, err := w.writeNext(next)
		switch {
		case err != nil:
			return err
		case wrote:
			continue
		}
		select {
		case <-wake:
		case <-ctx.Done():
			w.markClosed()
			return nil
		}
	}
}

// writeNext writes the bytes that the kernel did not accept earlier, and then calls next.
func (w *Sender) writeNext(next Next) (wrote bool, err error) {
	w.nextMu.Lock()
	defer w.nextMu.Unlock()
	if w.err == nil {
		w.err = w.flushUnsent()
	}
	if w.err == nil {
		wrote, w.err = next()
	}
	return wrote, w.err
}

// markClosed prevents further writes by WriteInline.
func (w *Sender) markClosed() {
	w.nextMu.Lock()
	defer w.nextMu.Unlock()
	if w.err == nil {
		w.err = net.ErrClosed
	}
}

// WriteInline calls next once on the calling goroutine, without blocking. It returns false if work remains for the writer goroutine,
// which the caller must then wake.
func (w *Sender) WriteInline(next Next) bool {
	if w.raw == nil || !w.nextMu.TryLock() {
		return false
	}
	defer w.nextMu.Unlock()
	if w.err != nil || w.hasUnsent.Load() {
		return false
	}
	w.nonBlocking.Store(true)
	_, w.err = next()
	w.nonBlocking.Store(false)
	return w.err == nil && !w.hasUnsent.Load()
}

// Write implements [io.Writer]. It is for Next functions, and for packets that the protocol sends by itself.
func (w *Sender) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.nonBlocking.Load() {
		return w.writeNonBlocking(p)
	}
	if err := w.flushUnsentLocked(); err != nil {
		return 0, err
	}
	return w.blocking.Write(p)
}

// writeNonBlocking writes what the kernel accepts immediately, and buffers the remainder in unsent. It needs mu.
func (w *Sender) writeNonBlocking(p []byte) (n int, err error) {
	if w.unsentErr != nil {
		return 0, w.unsentErr
	}
	if len(w.unsent) == 0 {
		n, err = w.tryWrite(p)
		if err != nil {
			return n, err
		}
	}
	w.unsent = append(w.unsent, p[n:]...)
	w.hasUnsent.Store(len(w.unsent) > 0)
	return len(p), nil
}

// flushUnsent writes the bytes that the kernel did not accept earlier, and blocks until they are written.
func (w *Sender) flushUnsent() error {
	if !w.hasUnsent.Load() {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.flushUnsentLocked()
}

// flushUnsentLocked is like flushUnsent, but needs mu.
func (w *Sender) flushUnsentLocked() error {
	rest := w.unsent
	if w.unsentErr != nil || len(rest) == 0 {
		return w.unsentErr
	}
	w.unsent = nil
	_, w.unsentErr = w.blocking.Write(rest)
	if w.unsentErr == nil {
		w.hasUnsent.Store(false)
	}
	return w.unsentErr
}

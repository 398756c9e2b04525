package frontend

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/coordinator/clientport"
)

// ErrStopping is the cause of contexts that end because the node stops.
var ErrStopping = errors.New("the node is shutting down")

// Lifecycle stops a frontend:
//
//  1. [Lifecycle.Stopping] ends. The frontend reads no further requests, and ends streams and long waits.
//  2. Requests in flight finish while the cell still accepts writes, so that they get their usual responses.
//  3. The cell rejects requests.
//  4. If work remains after the node's timeout, [Lifecycle.Aborted] ends and connections are closed.
type Lifecycle struct {
	stopping, aborted context.Context
	stop, abort       context.CancelCauseFunc
	drained           atomic.Bool // step 2 is over
	background        sync.WaitGroup

	mu     sync.Mutex
	active int           // requests and connections between Enter and Leave
	idle   chan struct{} // closed when active falls to 0; nil: nobody waits for that
}

// NewLifecycle returns the lifecycle of a running frontend.
func NewLifecycle() *Lifecycle {
	l := &Lifecycle{}
	l.stopping, l.stop = context.WithCancelCause(context.Background())
	l.aborted, l.abort = context.WithCancelCause(context.Background())
	return l
}

// Frontend returns f with Drain and Stop set.
func (l *Lifecycle) Frontend(f coordinator.Frontend) coordinator.Frontend {
	f.Drain = func(ctx context.Context) {
		l.stop(ErrStopping)
		l.awaitIdle(ctx)
		l.drained.Store(true)
	}
	f.Stop = func(ctx context.Context) {
		l.stop(ErrStopping)
		l.drained.Store(true)
		defer l.abort(ErrStopping)
		defer context.AfterFunc(ctx, func() { l.abort(ErrStopping) })()
		l.awaitIdle(context.Background())
		l.background.Wait()
	}
	return f
}

// Stopping ends when the node begins to stop.
func (l *Lifecycle) Stopping() context.Context { return l.stopping }

// Aborted ends when responses are no longer written.
func (l *Lifecycle) Aborted() context.Context { return l.aborted }

// UntilStopping returns a context for a stream or a long wait. It also ends, with the cause [ErrStopping], when the node
// begins to stop.
func (l *Lifecycle) UntilStopping(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	unregister := context.AfterFunc(l.stopping, func() { cancel(ErrStopping) })
	return ctx, func() {
		unregister()
		cancel(nil)
	}
}

// Go runs background work, which must return soon after ctx ends. ctx is [Lifecycle.Stopping]. Go must be called before the
// frontend serves clients, or between Enter and Leave.
func (l *Lifecycle) Go(f func(ctx context.Context)) { l.background.Go(func() { f(l.stopping) }) }

// Enter counts a request or a connection, for which a stop waits until Leave is called.
func (l *Lifecycle) Enter() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.active++
}

// Leave undoes Enter.
func (l *Lifecycle) Leave() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.active--
	if l.active == 0 && l.idle != nil {
		close(l.idle)
		l.idle = nil
	}
}

// awaitIdle waits until nothing is active, or ctx ends.
func (l *Lifecycle) awaitIdle(ctx context.Context) {
	l.mu.Lock()
	if l.active == 0 {
		l.mu.Unlock()
		return
	}
	if l.idle == nil {
		l.idle = make(chan struct{})
	}
	idle := l.idle
	l.mu.Unlock()
	select {
	case <-idle:
	case <-ctx.Done():
	}
}

// ServeConn returns the value for [coordinator.Frontend.ServeConn]. The connection's read deadline expires when the node begins
// to stop, so serve must check [Lifecycle.Stopping] after it sets a deadline itself.
func (l *Lifecycle) ServeConn(serve func(*clientport.Conn)) func(context.Context, *clientport.Conn) {
	return func(_ context.Context, conn *clientport.Conn) {
		l.Enter()
		defer l.Leave()
		if l.stopping.Err() != nil {
			return
		}
		defer context.AfterFunc(l.stopping, func() { _ = conn.SetReadDeadline(time.Now()) })()
		defer context.AfterFunc(l.aborted, func() { _ = conn.Close() })()
		serve(conn)
	}
}

// Handler makes an HTTP handler stop as a Go HTTP server does: requests in flight finish, and then connections close without a
// response. The request's context ends with [Lifecycle.Aborted].
func (l *Lifecycle) Handler(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		l.Enter()
		defer l.Leave()
		if l.drained.Load() {
			panic(http.ErrAbortHandler)
		}
		if l.stopping.Err() != nil {
			w.Header().Set("Connection", "close")
		}
		ctx, cancel := context.WithCancelCause(r.Context())
		defer cancel(nil)
		defer context.AfterFunc(l.aborted, func() {
			cancel(ErrStopping)
			if who, _ := coordinator.CallerOf(ctx); who.Conn != nil {
				_ = who.Conn.Close() // the handler may be blocked on a slow client
			}
		})()
		h.ServeHTTP(stopAwareWriter{w, l}, r.WithContext(ctx))
	})
}

// stopAwareWriter closes the connection instead of sending a server error once the cell rejects requests. That affects requests
// that outlast the drain, for example on an overloaded node.
type stopAwareWriter struct {
	http.ResponseWriter
	lifecycle *Lifecycle
}

func (w stopAwareWriter) WriteHeader(status int) {
	if status >= http.StatusInternalServerError && w.lifecycle.drained.Load() {
		panic(http.ErrAbortHandler)
	}
	w.ResponseWriter.WriteHeader(status)
}

// Unwrap supports [http.ResponseController].
func (w stopAwareWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

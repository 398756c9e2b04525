package coordinator

import (
	"context"
	"sync"
)

// work is a set of goroutines that end together: those of a node, of its keeper, or of one replica.
type work struct {
	ctx       context.Context // ends with cancel
	cancelCtx context.CancelFunc

	mu sync.Mutex // orders the start of goroutines and cancel
	wg sync.WaitGroup
}

func newWork() *work {
	w := &work{}
	w.ctx, w.cancelCtx = context.WithCancel(context.Background())
	return w
}

// background runs f on a goroutine that end waits for. After cancel it does nothing.
func (w *work) background(f func(context.Context)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ctx.Err() == nil {
		w.wg.Go(func() { f(w.ctx) })
	}
}

// cancel tells the goroutines to end, and does not wait for them.
func (w *work) cancel() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cancelCtx()
}

// end cancels the goroutines, and waits for them.
func (w *work) end() {
	w.cancel()
	w.wg.Wait()
}

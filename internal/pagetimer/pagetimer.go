// Package pagetimer applies a timeout to each page of a listing, so that a listing may take any time while it makes progress. The timer
// travels in a context, because some listings request their pages inside package sdk.
package pagetimer

import (
	"context"
	"iter"
	"time"
)

type timerKey struct{}

type pageTimer struct {
	*time.Timer
	timeout time.Duration
}

// Start returns a context that ends with the given cause if no page arrives within the timeout.
func Start(ctx context.Context, timeout time.Duration, cause error) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	t := &pageTimer{time.AfterFunc(timeout, func() { cancel(cause) }), timeout}
	return context.WithValue(ctx, timerKey{}, t), func() {
		t.Stop()
		cancel(nil)
	}
}

// Reset gives the next page the full timeout. It has no effect on a context without a timer.
func Reset(ctx context.Context) {
	if t, ok := ctx.Value(timerKey{}).(*pageTimer); ok {
		t.Reset(t.timeout)
	}
}

// EachPage yields the pages, and gives each page the full timeout. The timer is stopped while the consumer handles a page, so slow output
// does not count, and the consumer's own requests need another timeout.
func EachPage[P any](ctx context.Context, pages iter.Seq2[P, error]) iter.Seq2[P, error] {
	t, ok := ctx.Value(timerKey{}).(*pageTimer)
	if !ok {
		return pages
	}
	return func(yield func(P, error) bool) {
		t.Reset(t.timeout)
		for page, err := range pages {
			t.Stop()
			more := yield(page, err)
			t.Reset(t.timeout)
			if !more {
				return
			}
		}
	}
}

package sdk

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/internal/testing/bubble"
)

func TestGateIsBoundedAndFair(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := newSemaphore(2, 100)
		for range 2 {
			if err := g.acquire(t.Context(), 10); err != nil {
				t.Fatal(err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := g.acquire(ctx, 10); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("a third caller: got the error %v", err)
		}
		order := make(chan int, 2)
		for i := range 2 {
			go func() {
				if err := g.acquire(t.Context(), 500); err != nil { // A request above the capacity takes the whole capacity.
					t.Error(err)
				}
				order <- i
			}()
			synctest.Wait()
		}
		g.release(10) // A small request would now fit, but must not overtake the large requests.
		ctx, cancel = context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := g.acquire(ctx, 10); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("a small request behind large requests: got the error %v", err)
		}
		g.release(10)
		if i := <-order; i != 0 {
			t.Error("the second got in first")
		}
		g.release(500)
		<-order
		g.release(500)
		if g.freeSlots != 2 || g.freeBytes != 100 || g.waiters.Len() != 0 {
			t.Errorf("room %d, bytes %d, %d in line", g.freeSlots, g.freeBytes, g.waiters.Len())
		}
	})
}

package sdk

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/testkit/bubble"
)

func TestInFlightRequestLimiterBlocksWhenFullAndAdmitsInOrder(t *testing.T) {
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
			t.Fatalf("acquire without a free slot returned %v, want context.DeadlineExceeded", err)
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
			t.Fatalf("a small request behind large requests returned %v, want context.DeadlineExceeded", err)
		}
		g.release(10)
		if i := <-order; i != 0 {
			t.Errorf("waiter %d was admitted first, want waiter 0", i)
		}
		g.release(500)
		<-order
		g.release(500)
		wantEqual(t, "free slots at the end", g.freeSlots, 2)
		wantEqual(t, "free bytes at the end", g.freeBytes, 100)
		wantEqual(t, "waiters at the end", g.waiters.Len(), 0)
	})
}

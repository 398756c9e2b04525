package sdk

import (
	"strings"
	"testing"
	"testing/synctest"
)

// TestResizeSemaphoreAdmitsOrRejectsWaitersAndKeepsHolders checks what waiters, holders and readers see of a resize.
func TestResizeSemaphoreAdmitsOrRejectsWaitersAndKeepsHolders(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, _ *fakeCell, c *Client) {
		ctx, s := t.Context(), mustOpenSession(t, c)
		request := func(permits int) <-chan error {
			result := make(chan error, 1)
			go func() {
				_, err := s.Lock(ctx, "pool", Permits(permits, 3))
				result <- err
			}()
			synctest.Wait()
			return result
		}
		wantError(t, "the first request", <-request(3), nil)
		small, large := request(1), request(3)
		mustResize := func(capacity, wantPrevious, wantRejected int) {
			t.Helper()
			r, err := c.ResizeSemaphore(ctx, "pool", capacity, "")
			if err != nil {
				t.Fatalf("ResizeSemaphore to %d: %v", capacity, err)
			}
			if r.PreviousCapacity != wantPrevious || r.RejectedWaiters != wantRejected {
				t.Fatalf("ResizeSemaphore to %d returned %+v, want PreviousCapacity %d and RejectedWaiters %d",
					capacity, r, wantPrevious, wantRejected)
			}
		}
		mustResize(4, 3, 0)
		wantError(t, "the waiter that fits", <-small, nil)
		mustResize(2, 4, 1)
		err := <-large
		wantError(t, "the waiter that can never fit", err, ErrCapacityMismatch)
		if !strings.Contains(err.Error(), "resized to a capacity of 2") {
			t.Errorf("the rejected waiter got the error %q, want it to say \"resized to a capacity of 2\"", err)
		}
		info, err := c.ShowLock(ctx, "pool")
		if err != nil {
			t.Fatal(err)
		}
		wantEqual(t, "the capacity after shrinking", info.Capacity, 2)
		wantEqual(t, "holders after shrinking", len(info.Holders), 2)
		wantError(t, "ForgetResize", c.ForgetResize(ctx, "pool", ""), ErrCapacityMismatch)
	})
}

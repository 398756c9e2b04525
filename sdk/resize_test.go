package sdk

import (
	"strings"
	"testing"
	"testing/synctest"
)

// TestResizeSemaphore checks what waiters, holders and readers see of a resize.
func TestResizeSemaphore(t *testing.T) {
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
		if r, err := c.ResizeSemaphore(ctx, "pool", 4, ""); err != nil || r.PreviousCapacity != 3 || r.RejectedWaiters != 0 {
			t.Fatalf("growing returned %+v, %v", r, err)
		}
		wantError(t, "the waiter that fits", <-small, nil)
		if r, err := c.ResizeSemaphore(ctx, "pool", 2, ""); err != nil || r.PreviousCapacity != 4 || r.RejectedWaiters != 1 {
			t.Fatalf("shrinking returned %+v, %v", r, err)
		}
		err := <-large
		wantError(t, "the waiter that can never fit", err, ErrCapacityMismatch)
		if !strings.Contains(err.Error(), "resized to a capacity of 2") {
			t.Errorf("the error does not name the resize: %v", err)
		}
		if info, err := c.ShowLock(ctx, "pool"); err != nil || info.Capacity != 2 || len(info.Holders) != 2 {
			t.Errorf("ShowLock returned %+v, %v", info, err)
		}
		wantError(t, "ForgetResize", c.ForgetResize(ctx, "pool", ""), ErrCapacityMismatch)
	})
}

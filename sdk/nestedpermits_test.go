package sdk

import (
	"context"
	"testing"
)

// TestNestedSemaphoreRequestsObeyResizedCapacity checks that the capacity in the cell decides how many nested requests are granted.
// Each request asks for one permit and states a capacity of 2.
func TestNestedSemaphoreRequestsObeyResizedCapacity(t *testing.T) {
	for _, capacity := range []int{2, 3, 8} {
		withFakeCell(t, nil, func(t *testing.T, _ *fakeCell, c *Client) {
			_, err := c.ResizeSemaphore(t.Context(), "x", capacity, "")
			wantError(t, "ResizeSemaphore", err, nil)
			depth := 0
			var nest func(ctx context.Context, _ Token) error
			nest = func(ctx context.Context, _ Token) error {
				depth++
				return c.Do(ctx, "x", nest, Permits(1, 2))
			}
			wantError(t, "the request beyond the capacity", c.Do(t.Context(), "x", nest, Permits(1, 2)), ErrDeadlock)
			if depth != capacity {
				t.Errorf("nested requests got %d permits, want the capacity of %d", depth, capacity)
			}
		})
	}
}

func TestReentrantSemaphoreRequestAcceptsResizedCapacity(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, _ *fakeCell, c *Client) {
		s := mustOpenSession(t, c)
		outer := mustLock(t, s, "x", Permits(2, 2))
		_, err := c.ResizeSemaphore(t.Context(), "x", 3, "")
		wantError(t, "ResizeSemaphore", err, nil)
		inner, err := s.Lock(outer.Context(), "x", Permits(2, 3), Reentrant())
		if err != nil || inner.Token() != outer.Token() {
			t.Errorf("the reentrant Lock returned %+v and the error %v, want the outer token %d and no error", inner, err, outer.Token())
		}
	})
}

// TestResizeToSameCapacityPersistsAfterLastHolderReleases checks that a resize to the current capacity, which changes nothing at first,
// outlasts the holders like any other resize.
func TestResizeToSameCapacityPersistsAfterLastHolderReleases(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, _ *fakeCell, c *Client) {
		ctx, s := t.Context(), mustOpenSession(t, c)
		l := mustLock(t, s, "x", Permits(1, 1))
		_, err := c.ResizeSemaphore(ctx, "x", 1, "")
		wantError(t, "ResizeSemaphore", err, nil)
		wantError(t, "Unlock", l.Unlock(ctx), nil)
		_, err = s.TryLock(ctx, "x", Permits(4, 4))
		wantError(t, "TryLock with a larger capacity", err, ErrCapacityMismatch)
		wantError(t, "ForgetResize", c.ForgetResize(ctx, "x", ""), nil)
		mustLock(t, s, "x", Permits(4, 4))
	})
}

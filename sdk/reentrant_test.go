package sdk

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// TestNestedReentrantLocksOnOneGoroutineDoNotDeadlock checks that nested reentrant calls on one goroutine do not deadlock if they pass
// on the outer holder's context instead of the context of their own lock.
func TestNestedReentrantLocksOnOneGoroutineDoNotDeadlock(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := mustOpenSession(t, c)
		ctx := mustLock(t, s, "a").Context()
		var enter func(depth int) error
		enter = func(depth int) error {
			if depth == 0 {
				return nil
			}
			l, err := s.TryLock(ctx, "a", Reentrant())
			if err != nil {
				return err
			}
			defer l.Unlock(ctx)
			return c.Do(ctx, "a", func(context.Context, Token) error { return enter(depth - 1) }, Reentrant())
		}
		wantError(t, "nested", enter(3), nil)
		go func() { wantError(t, "afterwards", enter(1), nil) }()
		synctest.Wait()
	})
}

// TestReentrantWaitEndsLikeAnOrdinaryWait checks that a reentrant request that waits for a sibling (another reentrant holder of the same
// outer lock) can end in the same ways as a wait for an ordinary lock. TestOptionPairsPreserveLockGuarantees checks that siblings
// exclude each other.
func TestReentrantWaitEndsLikeAnOrdinaryWait(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := mustOpenSession(t, c)
		ctx := mustLock(t, s, "a").Context()
		first, err := s.Lock(ctx, "a", Reentrant())
		wantError(t, "first", err, nil)
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		wantError(t, "try", <-lockInBackground(ctx, s, "a", Reentrant(), WithWait(0)), ErrHeld)
		wantError(t, "timeout", <-lockInBackground(short, s, "a", Reentrant()), context.DeadlineExceeded)
		wantError(t, "wait", <-lockInBackground(ctx, s, "a", Reentrant(), WithWait(time.Second)), ErrWaitTimedOut)
		wantError(t, "nested in another goroutine", <-lockInBackground(first.Context(), s, "a", Reentrant()), nil)
		wantError(t, "its sibling", <-lockInBackground(first.Context(), s, "a", Reentrant(), WithWait(0)), ErrHeld)

		second, third := lockInBackground(ctx, s, "a", Reentrant()), lockInBackground(ctx, s, "a", Reentrant())
		wantError(t, "unlock", first.Unlock(ctx), nil)
		wantError(t, "second", <-second, nil)
		f.withLock(func() { f.breakLock("a", "it hung") })
		wantError(t, "third", <-third, ErrBroken)
	})
}

func TestReentrantSharedLocksCanBeHeldConcurrently(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := mustOpenSession(t, c)
		ctx := mustLock(t, s, "a", Shared()).Context()
		for range 2 {
			wantError(t, "reader", <-lockInBackground(ctx, s, "a", Shared(), Reentrant(), WithWait(0)), nil)
		}
	})
}

// TestReentrantLocksCanBeReleasedInAnyOrder checks that one goroutine can release its reentrant locks in any order, and that other
// reentrant requests wait until all of these locks are released.
func TestReentrantLocksCanBeReleasedInAnyOrder(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := mustOpenSession(t, c)
		ctx := mustLock(t, s, "a").Context()
		var inner []*Lock
		for range 3 {
			l, err := s.Lock(ctx, "a", Reentrant())
			if err != nil {
				t.Fatal(err)
			}
			inner = append(inner, l)
		}
		sibling := lockInBackground(ctx, s, "a", Reentrant())
		for _, i := range []int{0, 2, 1} {
			synctest.Wait()
			if len(sibling) > 0 {
				t.Fatalf("another goroutine got the reentrant lock while inner lock %d was still held", i)
			}
			wantError(t, "unlock", inner[i].Unlock(ctx), nil)
		}
		wantError(t, "sibling", <-sibling, nil)
	})
}

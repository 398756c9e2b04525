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
		wantError(t, "the nested locks", enter(3), nil)
		go func() { wantError(t, "a later reentrant lock", enter(1), nil) }()
		synctest.Wait()
	})
}

// TestReentrantWaitEndsOnTimeoutReleaseOrBrokenLock checks that a reentrant request that waits for a sibling (another reentrant holder of
// the same outer lock) can end in the same ways as a wait for an ordinary lock. TestOptionPairsPreserveLockGuarantees checks that siblings
// exclude each other.
func TestReentrantWaitEndsOnTimeoutReleaseOrBrokenLock(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := mustOpenSession(t, c)
		ctx := mustLock(t, s, "a").Context()
		first, err := s.Lock(ctx, "a", Reentrant())
		wantError(t, "the first reentrant Lock", err, nil)
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		wantError(t, "Lock without waiting", <-lockInBackground(ctx, s, "a", Reentrant(), WithWait(0)), ErrHeld)
		wantError(t, "Lock with a context timeout", <-lockInBackground(short, s, "a", Reentrant()), context.DeadlineExceeded)
		wantError(t, "Lock with a wait limit", <-lockInBackground(ctx, s, "a", Reentrant(), WithWait(time.Second)), ErrWaitTimedOut)
		wantError(t, "a nested Lock in another goroutine", <-lockInBackground(first.Context(), s, "a", Reentrant()), nil)
		wantError(t, "a second nested Lock without waiting", <-lockInBackground(first.Context(), s, "a", Reentrant(), WithWait(0)), ErrHeld)

		second, third := lockInBackground(ctx, s, "a", Reentrant()), lockInBackground(ctx, s, "a", Reentrant())
		wantError(t, "Unlock", first.Unlock(ctx), nil)
		wantError(t, "the second reentrant Lock", <-second, nil)
		f.withLock(func() { f.breakLock("a", "it hung") })
		wantError(t, "the third reentrant Lock", <-third, ErrBroken)
	})
}

func TestReentrantSharedLocksCanBeHeldConcurrently(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := mustOpenSession(t, c)
		ctx := mustLock(t, s, "a", Shared()).Context()
		for range 2 {
			wantError(t, "a shared reentrant Lock", <-lockInBackground(ctx, s, "a", Shared(), Reentrant(), WithWait(0)), nil)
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
				t.Fatalf("another goroutine's reentrant Lock returned while inner lock %d was still held, want it to wait", i)
			}
			wantError(t, "Unlock", inner[i].Unlock(ctx), nil)
		}
		wantError(t, "the other goroutine's Lock", <-sibling, nil)
	})
}

package sdk

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// A function that enters a lock and passes on the holder's context, not that of its own lock, does not wait for itself.
func TestReentrantNestsOnOneGoroutine(t *testing.T) {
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

// The wait for a turn ends as the wait for a lock does. TestOptionPairs checks that siblings exclude each other.
func TestReentrantWaitForATurn(t *testing.T) {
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

func TestReentrantReadersEnterTogether(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := mustOpenSession(t, c)
		ctx := mustLock(t, s, "a", Shared()).Context()
		for range 2 {
			wantError(t, "reader", <-lockInBackground(ctx, s, "a", Shared(), Reentrant(), WithWait(0)), nil)
		}
	})
}

// Inner locks of one goroutine can be released in any order. Siblings wait for the last of them.
func TestReentrantReleasesOutOfOrder(t *testing.T) {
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
				t.Fatalf("a sibling has entered beside lock %d", i)
			}
			wantError(t, "unlock", inner[i].Unlock(ctx), nil)
		}
		wantError(t, "sibling", <-sibling, nil)
	})
}

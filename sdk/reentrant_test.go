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
		s := open(t, c)
		ctx := take(t, s, "a").Context()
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
		want(t, "nested", enter(3), nil)
		go func() { want(t, "afterwards", enter(1), nil) }()
		synctest.Wait()
	})
}

// The wait for a turn ends as the wait for a lock does. TestOptionPairs checks that siblings exclude each other.
func TestReentrantWaitForATurn(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := open(t, c)
		ctx := take(t, s, "a").Context()
		first, err := s.Lock(ctx, "a", Reentrant())
		want(t, "first", err, nil)
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		want(t, "try", <-waiting(ctx, s, "a", Reentrant(), WithWait(0)), ErrHeld)
		want(t, "timeout", <-waiting(short, s, "a", Reentrant()), context.DeadlineExceeded)
		want(t, "wait", <-waiting(ctx, s, "a", Reentrant(), WithWait(time.Second)), ErrWaitTimedOut)
		want(t, "nested in another goroutine", <-waiting(first.Context(), s, "a", Reentrant()), nil)
		want(t, "its sibling", <-waiting(first.Context(), s, "a", Reentrant(), WithWait(0)), ErrHeld)

		second, third := waiting(ctx, s, "a", Reentrant()), waiting(ctx, s, "a", Reentrant())
		want(t, "unlock", first.Unlock(ctx), nil)
		want(t, "second", <-second, nil)
		f.with(func() { f.breakLock("a", "it hung") })
		want(t, "third", <-third, ErrBroken)
	})
}

func TestReentrantReadersEnterTogether(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := open(t, c)
		ctx := take(t, s, "a", Shared()).Context()
		for range 2 {
			want(t, "reader", <-waiting(ctx, s, "a", Shared(), Reentrant(), WithWait(0)), nil)
		}
	})
}

// Inner locks of one goroutine can be released in any order. Siblings wait for the last of them.
func TestReentrantReleasesOutOfOrder(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := open(t, c)
		ctx := take(t, s, "a").Context()
		var inner []*Lock
		for range 3 {
			l, err := s.Lock(ctx, "a", Reentrant())
			if err != nil {
				t.Fatal(err)
			}
			inner = append(inner, l)
		}
		sibling := waiting(ctx, s, "a", Reentrant())
		for _, i := range []int{0, 2, 1} {
			if synctest.Wait(); len(sibling) > 0 {
				t.Fatalf("a sibling has entered beside lock %d", i)
			}
			want(t, "unlock", inner[i].Unlock(ctx), nil)
		}
		want(t, "sibling", <-sibling, nil)
	})
}

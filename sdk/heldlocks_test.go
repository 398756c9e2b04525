package sdk

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// These types imitate the contexts of other libraries.
type (
	embeddingContext     struct{ context.Context } // is cancelled with its parent
	valuesOnlyContext    struct{ context.Context } // has only the values of its parent
	foreignCancelContext struct {
		context.Context
		ends context.Context
	} // is cancelled with another context
)

func (valuesOnlyContext) Done() <-chan struct{}           { return nil }
func (valuesOnlyContext) Err() error                      { return nil }
func (valuesOnlyContext) Deadline() (t time.Time, _ bool) { return t, false }
func (b foreignCancelContext) Done() <-chan struct{}      { return b.ends.Done() }
func (b foreignCancelContext) Err() error                 { return b.ends.Err() }

// TestWaitForOwnLockIsDeadlockUnlessContextOutlivesLock checks that a request is rejected if the caller would wait for a lock that it holds
// itself, and that every caller whose wait can end gets the lock.
func TestWaitForOwnLockIsDeadlockUnlessContextOutlivesLock(t *testing.T) {
	derive := map[string]struct {
		from  func(inner, outer context.Context) (context.Context, context.CancelFunc)
		waits bool // The wait outlives the outer lock.
	}{
		"itself": {func(in, _ context.Context) (context.Context, context.CancelFunc) { return in, func() {} }, false},
		"timeout": {func(in, _ context.Context) (context.Context, context.CancelFunc) {
			return context.WithTimeout(in, time.Hour)
		}, false},
		"value": {func(in, _ context.Context) (context.Context, context.CancelFunc) {
			return context.WithCancel(context.WithValue(in, leadershipContextKey{}, nil))
		}, false},
		"embedding": {func(in, _ context.Context) (context.Context, context.CancelFunc) {
			return context.WithCancel(&embeddingContext{in})
		}, false},
		"without cancel": {func(in, _ context.Context) (context.Context, context.CancelFunc) {
			return context.WithTimeout(context.WithoutCancel(in), time.Hour)
		}, true},
		"detached": {func(in, _ context.Context) (context.Context, context.CancelFunc) {
			return context.WithCancel(valuesOnlyContext{in})
		}, true},
		"borrowing": {func(in, out context.Context) (context.Context, context.CancelFunc) {
			return context.WithCancel(foreignCancelContext{in, out})
		}, true},
	}
	for name, d := range derive {
		t.Run(name, func(t *testing.T) {
			withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
				outer := timeoutContext(t, 2*time.Hour)
				got := make(chan error, 1)
				err := c.Do(outer, "a", func(inner context.Context, token Token) error {
					ctx, cancel := d.from(inner, outer)
					go func() {
						defer cancel()
						got <- c.Do(ctx, "a", func(context.Context, Token) error { return nil })
					}()
					synctest.Wait()
					if refused := len(got) == 1; refused == d.waits {
						t.Errorf("the inner Do for the same lock %s, want it to %s",
							map[bool]string{true: "returned immediately", false: "is waiting"}[refused],
							map[bool]string{true: "wait", false: "fail immediately"}[d.waits])
					}
					return nil
				})
				wantError(t, "the outer Do", err, nil)
				if d.waits {
					wantError(t, "the inner Do that outlives the outer lock", <-got, nil)
				} else {
					wantError(t, "the inner Do that waits for its own lock", <-got, ErrDeadlock)
				}
			})
		})
	}
}

// TestRequestsBlockedByOwnLocksAreRejected checks that the client rejects exactly the requests that could never be granted because of
// the caller's own locks.
func TestRequestsBlockedByOwnLocksAreRejected(t *testing.T) {
	type opts = []LockOption
	const already = "the caller already holds it, with token 1; pass Reentrant to enter it again"
	for name, tt := range map[string]struct {
		held, wanted opts
		refusal      string // the expected error; empty if the request is sent to the cell
	}{
		"exclusive":           {nil, nil, `lock "a": ` + already},
		"with a wait limit":   {nil, opts{WithWait(time.Minute)}, `lock "a": ` + already},
		"shared in exclusive": {nil, opts{Shared()}, `lock "a": ` + already},
		"one of several":      {nil, opts{And("b")}, `lock "a": ` + already},
		"held with others": {
			opts{And("b")}, nil,
			`lock "a": the caller already holds it together with other locks, with token 1; pass Reentrant to enter it again`,
		},
		"shared": {opts{Shared()}, opts{Shared()}, ""},
		"upgrade": {
			opts{Shared()}, nil,
			`lock "a": the caller already holds it as a shared lock, with token 1: release it, acquire it exclusively, and read again`,
		},
		"re-entrant upgrade": {
			opts{Shared()}, opts{Reentrant()},
			`lock "a": the caller already holds it as a shared lock, with token 1: release it, acquire it exclusively, and read again`,
		},
		"permits that fit": {opts{Permits(1, 3)}, opts{Permits(2, 3)}, ""},
		"permits beyond": {
			opts{Permits(2, 3)}, opts{Permits(2, 3)},
			`lock "a": the caller already holds 2 of the 3 permits, so 2 more can never become free: request all permits at once`,
		},
		"permits in exclusive": {nil, opts{Permits(2, 3)}, `lock "a": ` + already},
		"exclusive in permits": {
			opts{Permits(2, 3)}, nil, `lock "a": the caller already holds it in another mode, with token 1: release it first`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
				held := mustLock(t, mustOpenSession(t, c), "a", tt.held...)
				ctx, cancel := context.WithTimeout(held.Context(), time.Second)
				defer cancel()
				l, err := mustOpenSession(t, c).Lock(ctx, "a", tt.wanted...)
				switch {
				case tt.refusal != "":
					wantError(t, "Lock", err, ErrDeadlock)
					if err != nil && err.Error() != tt.refusal {
						t.Errorf("Lock returned %q, want %q", err, tt.refusal)
					}
				case errors.Is(err, ErrDeadlock):
					t.Errorf("Lock returned %v, want the request to be sent to the cell", err)
				case l != nil && l.Token() == held.Token():
					t.Errorf("Lock returned the held lock's token %d, want a separate grant", l.Token())
				}
				wantSent := 2
				if tt.refusal != "" {
					wantSent = 1
				}
				wantEqual(t, "acquire requests", f.requestCount("acquire"), wantSent)
			})
		})
	}
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := mustOpenSession(t, c)
		_, err := s.TryLock(mustLock(t, s, "a").Context(), "a")
		wantError(t, "TryLock", err, ErrHeld)
		gone := mustLock(t, s, "b")
		f.withLock(func() { f.breakLock("b", "it hung") })
		<-gone.Done()
		_, err = s.Lock(context.WithValue(t.Context(), heldLocksContextKey{}, gone.Context().Value(heldLocksContextKey{})), "b")
		if err != nil {
			t.Errorf("Lock with the context values of a lost lock returned %v, want no error", err)
		}
	})
}

// TestReentrantLockSharesOuterGrant checks that a reentrant lock has the same token as the outer lock, and becomes free when the
// outermost holder releases it.
func TestReentrantLockSharesOuterGrant(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		var deepest *Lock
		err := c.Do(t.Context(), "a", func(ctx context.Context, outer Token) error {
			err := c.Do(ctx, "a", func(ctx context.Context, inner Token) error {
				l, err := mustOpenSession(t, c).TryLock(ctx, "a", Shared(), Reentrant())
				if err != nil {
					return err
				}
				deepest = l
				wantEqual(t, "the token of the inner Do", inner, outer)
				wantEqual(t, "the token of the innermost lock", l.Token(), outer)
				wantError(t, "the innermost lock", l.Err(), nil)
				wantError(t, "the innermost lock's session", l.Session().Err(), nil)
				return nil
			}, Reentrant())
			holders, waiters := f.queueSizes("a")
			wantEqual(t, "holders after the inner Do", holders, 1)
			wantEqual(t, "waiters after the inner Do", waiters, 0)
			wantError(t, "the outer context after the inner Do", ctx.Err(), nil)
			l, again := mustOpenSession(t, c).Lock(ctx, "a", Reentrant())
			if again != nil {
				return again
			}
			for range 2 {
				wantError(t, "Unlock", l.Unlock(ctx), nil)
			}
			wantError(t, "the inner holder", l.Err(), ErrReleased)
			<-l.Done()
			return err
		}, Reentrant())
		wantError(t, "the outer Do", err, nil)
		<-deepest.Done()
		wantError(t, "the inner lock that was never unlocked", deepest.Err(), ErrReleased)
		holders, _ := f.queueSizes("a")
		wantEqual(t, "holders after the outer Do", holders, 0)
		wantEqual(t, "first_lock requests", f.requestCount("first_lock"), 1)
		wantEqual(t, "acquire requests", f.requestCount("acquire"), 0)
	})
}

// TestInnerReentrantHolderGetsErrBrokenAndSendsNoRelease checks that an inner holder learns why the lock was lost, and does not end the
// lock delay, because the outer holder may still be running.
func TestInnerReentrantHolderGetsErrBrokenAndSendsNoRelease(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		err := c.Do(t.Context(), "a", func(outer context.Context, _ Token) error {
			err := c.Do(outer, "a", func(ctx context.Context, _ Token) error {
				f.withLock(func() { f.breakLock("a", "it hung") })
				<-ctx.Done()
				return context.Cause(ctx)
			}, Reentrant())
			wantError(t, "the inner holder", err, ErrBroken)
			if n := f.requestCount("release"); n != 0 {
				t.Errorf("the inner holder sent %d releases, want 0", n)
			}
			return nil
		}, WithLockDelay(time.Minute))
		wantError(t, "the outer Do", err, ErrBroken)
	})
}

// TestOrderedLockingDoesNotDeadlockWithMultiLockWaiter checks that callers that acquire lock a before lock b never deadlock, although a
// request for both locks is queued at b ahead of the holder of a.
func TestOrderedLockingDoesNotDeadlockWithMultiLockWaiter(t *testing.T) {
	for name, opts := range map[string][]LockOption{
		"wait": nil, "try": {WithWait(0)}, "cached": {KeepFor(time.Second)}, "shared": {Shared()},
	} {
		t.Run(name, func(t *testing.T) {
			withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
				var both <-chan error
				err := c.Do(t.Context(), "a", func(ctx context.Context, _ Token) error {
					both = lockInBackground(t.Context(), mustOpenSession(t, c), "a", And("b"))
					return c.Do(ctx, "b", doNothing, opts...)
				})
				wantError(t, "the holder of a", err, nil)
				wantError(t, "the request for both locks", <-both, nil)
			})
		})
	}
}

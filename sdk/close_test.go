package sdk

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/api"
)

// anotherSession opens a session of a second client. The returned function closes that client.
func anotherSession(t *testing.T, f *fakeCell) (*Session, func() error) {
	c, err := Dial(t.Context(), f.clientConfig())
	if err != nil {
		t.Fatal(err)
	}
	return mustOpenSession(t, c), c.Close
}

// TestCloseKeepsLeadershipWhileLeadCallbackRuns checks that after Close, the next leader takes over once the function passed to Lead has
// returned: at once if it returns within the grace period of Close, and otherwise after the TTL. TestOptionPairsPreserveLockGuarantees
// checks the same for Do.
func TestCloseKeepsLeadershipWhileLeadCallbackRuns(t *testing.T) {
	for drain, reason := range map[time.Duration]EndReason{closeGrace / 2: ReasonReleased, 3 * closeGrace: ReasonExpired} {
		withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
			next, closeNext := anotherSession(t, f)
			defer closeNext()
			result := make(chan error, 1)
			go func() {
				result <- c.Lead(t.Context(), "site", func(ctx context.Context, _ Token) error {
					<-ctx.Done()
					time.Sleep(drain)
					return nil
				})
			}()
			synctest.Wait()
			began := time.Now()
			if err := c.Close(); err != nil || time.Since(began) != min(drain, closeGrace) {
				t.Errorf("Close returned %v after %v, want no error after %v", err, time.Since(began), min(drain, closeGrace))
			}
			l := mustLead(t, next, "site", "")
			if took := time.Since(began); took < drain || l.Predecessor().Ended != reason {
				t.Errorf("the next leader began after %v with the predecessor %+v, want at least %v and the end reason %q",
					took, l.Predecessor(), drain, reason)
			}
			wantError(t, "Lead", <-result, ErrClosed)
		})
	}
}

// TestCloseReleasesAllLocksExceptThoseOfRunningCallbacks checks that a function that does not return in time keeps only its own lock, and
// that Close releases the other locks.
func TestCloseReleasesAllLocksExceptThoseOfRunningCallbacks(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		for name, drain := range map[string]time.Duration{"quick": 0, "slow": time.Minute} {
			go c.Do(t.Context(), name, func(ctx context.Context, _ Token) error {
				<-ctx.Done()
				time.Sleep(drain)
				return nil
			})
		}
		synctest.Wait()
		go c.Do(t.Context(), "slow", doNothing)
		mustLock(t, mustOpenSession(t, c), "plain")
		synctest.Wait()
		wantError(t, "Close", c.Close(), nil)
		for name, wanted := range map[string]int{"quick": 0, "plain": 0, "slow": 1} {
			if holders, waiters := f.queueSizes(name); holders != wanted || waiters != 0 {
				t.Errorf("after Close, lock %q has %d holders and %d waiters, want %d and 0", name, holders, waiters, wanted)
			}
		}
		time.Sleep(time.Minute)
	})
}

// TestSessionCloseIsDeferredWhileReentrantCallbackRuns checks that a session stays open in the cell while a function holds one of its
// locks reentrantly from another session, even if that function itself closes the session.
func TestSessionCloseIsDeferredWhileReentrantCallbackRuns(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := mustOpenSession(t, c)
		err := c.Do(mustLock(t, s, "a").Context(), "a", func(ctx context.Context, _ Token) error {
			wantError(t, "Close", s.Close(context.Background()), nil)
			if holders, _ := f.queueSizes("a"); holders != 1 || ctx.Err() == nil {
				t.Errorf("while the function runs, the lock has %d holders and the context has the error %v, want 1 holder and an error",
					holders, ctx.Err())
			}
			return nil
		}, Reentrant())
		wantError(t, "Do", err, ErrSessionClosed)
		wantError(t, "second Close", s.Close(t.Context()), nil)
		if holders, _ := f.queueSizes("a"); holders != 0 {
			t.Errorf("the lock has %d holders after the function returned, want 0", holders)
		}
	})
}

// TestUnlockInFlightDuringCloseCountsAsRelease checks that an Unlock that is in flight when the client closes still counts as a release.
func TestUnlockInFlightDuringCloseCountsAsRelease(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		next, closeNext := anotherSession(t, f)
		defer closeNext()
		l := mustLock(t, mustOpenSession(t, c), "a", WithLockDelay(time.Hour))
		f.setHook("n1:1", faultOnNth(1, fault{refuse: &api.Error{Code: api.Code_OVERLOADED, Definite: true}}, isRelease))
		unlocked := make(chan error, 1)
		go func() { unlocked <- l.Unlock(t.Context()) }()
		synctest.Wait()
		wantError(t, "Close and Unlock", errors.Join(c.Close(), <-unlocked), nil)
		_, err := next.TryLock(t.Context(), "a")
		wantError(t, "TryLock", err, nil)
	})
}

// TestCloseReleasesLocksDespiteSlowResponses checks that the locks are released without waiting for the TTL, even if responses take
// longer than Close waits, and however many waiters Close has to cancel.
func TestCloseReleasesLocksDespiteSlowResponses(t *testing.T) {
	withDelayedCell(t, func(t *testing.T, f *fakeCell, c *Client) {
		next, closeNext := anotherSession(t, f)
		defer closeNext()
		go c.Do(t.Context(), "a", func(ctx context.Context, _ Token) error {
			<-ctx.Done()
			return nil
		}, WithLockDelay(time.Hour))
		time.Sleep(time.Second)
		for range manyCommands {
			go c.Do(t.Context(), "a", doNothing)
		}
		time.Sleep(time.Second)
		f.withLock(func() { f.nodes["n1:1"].responseDelay = closeGrace * 6 / 5 })
		wantError(t, "Close", c.Close(), nil)
		if _, waiters := f.queueSizes("a"); waiters != 0 {
			t.Errorf("the lock has %d waiters after Close, want 0", waiters)
		}
		time.Sleep(2 * closeGrace)
		f.withLock(func() { f.nodes["n1:1"].responseDelay = 0 })
		_, err := next.TryLock(t.Context(), "a")
		wantError(t, "TryLock", err, nil)
	})
}

// TestCloseKeepsLockUntilReentrantCallbacksReturn checks that Close releases a lock only after the functions that hold it reentrantly
// have returned too.
func TestCloseKeepsLockUntilReentrantCallbacksReturn(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		go c.Do(t.Context(), "a", func(ctx context.Context, _ Token) error {
			go c.Do(ctx, "a", func(ctx context.Context, _ Token) error {
				<-ctx.Done()
				time.Sleep(closeGrace / 4)
				if holders, _ := f.queueSizes("a"); holders != 1 {
					t.Errorf("the lock has %d holders while the inner function runs, want 1", holders)
				}
				return nil
			}, Reentrant())
			<-ctx.Done()
			return nil
		}, WithLockDelay(time.Hour))
		synctest.Wait()
		wantError(t, "Close", c.Close(), nil)
		next, closeNext := anotherSession(t, f)
		defer closeNext()
		_, err := next.TryLock(t.Context(), "a")
		wantError(t, "TryLock", err, nil)
	})
}

package sdk

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/locks"
)

// delayedSession opens a session whose client gets all responses late, and lets the session cache the named locks. The
// caller closes the client.
func delayedSession(t *testing.T, f *fakeCell, late time.Duration, names ...string) (*Client, *Session) {
	t.Helper()
	cfg := f.clientConfig()
	cfg.Endpoints = []string{"n2:1"}
	far, err := Dial(t.Context(), cfg)
	wantError(t, "Dial", err, nil)
	s := sessionAllowedToCache(t, f, far, names...)
	f.withLock(func() { f.nodes["n2:1"].responseDelay = late })
	return far, s
}

// TestTryLockTakesLockFromSlowClientsCacheOnlyIfLockIsIdle checks that TryLock or a short wait gets a lock that another client has cached,
// one round trip later, if and only if the lock is idle.
func TestTryLockTakesLockFromSlowClientsCacheOnlyIfLockIsIdle(t *testing.T) {
	const maxGrace = time.Duration(locks.MaxGrace) * time.Microsecond
	claims := map[string]struct {
		opts    []LockOption
		refused error
	}{
		"try":        {[]LockOption{WithWait(0)}, ErrHeld},
		"short wait": {[]LockOption{WithWait(20 * time.Millisecond)}, ErrWaitTimedOut},
		"and":        {[]LockOption{WithWait(0), And("b")}, ErrHeld},
		"or":         {[]LockOption{WithWait(0), Or("b")}, ErrHeld},
	}
	for name, claim := range claims {
		for _, roundTrip := range []time.Duration{140 * time.Millisecond, 600 * time.Millisecond} {
			for _, state := range []string{"idle", "in use", "silent"} {
				t.Run(fmt.Sprint(name, "/", roundTrip, "/", state), func(t *testing.T) {
					withFakeCell(t, func(c *Config) { c.Endpoints = []string{"n1:1"} }, func(t *testing.T, f *fakeCell, c *Client) {
						client, far := delayedSession(t, f, roundTrip, "a", "b")
						defer func() { _ = client.Close() }()
						near := mustOpenSession(t, c)
						for _, lock := range []string{"a", "b"} {
							if l := mustLock(t, far, lock, keepFiveSeconds); state != "in use" {
								wantError(t, "Unlock", l.Unlock(t.Context()), nil)
							}
						}
						expected, limit := claim.refused, roundTrip+250*time.Millisecond
						switch state {
						case "idle":
							expected = nil
						case "silent":
							limit = maxGrace + 250*time.Millisecond
							f.withLock(func() { f.nodes["n2:1"].dropsTraffic = true })
						}
						began := time.Now()
						_, err := near.Lock(t.Context(), "a", claim.opts...)
						wantError(t, "Lock", err, expected)
						if time.Since(began) > limit {
							t.Errorf("Lock took %v, want at most %v", time.Since(began), limit)
						}
						f.withLock(func() { f.nodes["n2:1"].dropsTraffic, f.nodes["n2:1"].responseDelay = false, 0 })
					})
				})
			}
		}
	}
}

// TestMultiLockReportsPreviousHolderOfFirstNamedLock checks that, with And, the predecessor belongs to the lock that the caller named
// first.
func TestMultiLockReportsPreviousHolderOfFirstNamedLock(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := mustOpenSession(t, c)
		lockAndUnlock(t, s, "a")
		last := lockAndUnlock(t, s, "b")
		both := mustLock(t, s, "b", And("a"))
		if got := both.Predecessor().Token; both.Name() != "b" || got != last {
			t.Errorf("without waiting, Lock returned lock %q with the predecessor token %d, want \"b\" and %d", both.Name(), got, last)
		}
		wantError(t, "Unlock", both.Unlock(t.Context()), nil)

		b := mustLock(t, s, "b")
		queued := startLock(t.Context(), t, s, "b", And("a"))
		wantError(t, "Unlock", b.Unlock(t.Context()), nil)
		if got := (<-queued).Predecessor().Token; got != b.Token() {
			t.Errorf("after waiting: the predecessor has token %d, want %d", got, b.Token())
		}
	})
}

// TestHolderGetsSecondLockAheadOfWaiterForBothLocks checks that the holder of lock a gets lock b, although a request for both locks is
// queued ahead of it.
func TestHolderGetsSecondLockAheadOfWaiterForBothLocks(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		var both <-chan *Lock
		wantError(t, "Do", c.Do(t.Context(), "a", func(ctx context.Context, _ Token) error {
			both = startLock(t.Context(), t, mustOpenSession(t, c), "a", And("b"))
			return c.Do(ctx, "b", func(context.Context, Token) error { return nil })
		}), nil)
		synctest.Wait()
		if len(both) == 0 {
			t.Error("the request for both locks still waits after both were released")
		}
	})
}

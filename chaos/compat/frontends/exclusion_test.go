package frontends

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/poll"
)

// tenure is an interval in which a client certainly believed that it held the lock. The interval starts with the client's response. It
// ends when the client is told to release the lock, or one TTL after the client was told to acquire the lock.
type tenure struct {
	who      string
	from, to time.Time
}

// findOverlap returns the first set of more than limit tenures that overlap, or nil.
func findOverlap(all []tenure, limit int) []tenure {
	all = slices.SortedFunc(slices.Values(all), func(a, b tenure) int { return a.from.Compare(b.from) })
	var held []tenure
	for _, next := range all {
		held = slices.DeleteFunc(append(held, next), func(t tenure) bool { return !t.to.After(next.from) })
		if len(held) > limit {
			return held
		}
	}
	return nil
}

func TestFindOverlapReportsOnlyWhenHolderLimitIsExceeded(t *testing.T) {
	at := func(from, to int64) tenure { return tenure{from: time.Unix(from, 0), to: time.Unix(to, 0)} }
	all := []tenure{at(5, 6), at(0, 9), at(1, 2), at(9, 10)}
	if got := findOverlap(all, 1); len(got) != 2 {
		t.Errorf("findOverlap with a limit of 1 = %v, want 2 overlapping lock holds", got)
	}
	if got := findOverlap(all, 2); got != nil {
		t.Errorf("findOverlap with a limit of 2 = %v, want nil", got)
	}
	if got := findOverlap([]tenure{at(1, 2), at(2, 3), at(3, 2)}, 1); got != nil {
		t.Errorf("findOverlap of adjacent and empty lock holds = %v, want nil", got)
	}
}

// lockContest makes clients compete for a lock, and records their tenures.
type lockContest struct {
	ttl, hold time.Duration // The lock's TTL, and how long each client holds the lock.
	running   sync.WaitGroup
	inside    chan func(validUntil time.Time) // Passes a function that the next holder runs while it holds the lock.

	mu       sync.Mutex
	tenures  []tenure
	refused  time.Time // The start time of the latest attempt that was rejected.
	failures map[string]string
}

func newContest(ttl, hold time.Duration) *lockContest {
	return &lockContest{ttl: ttl, hold: hold, inside: make(chan func(time.Time)), failures: map[string]string{}}
}

func (c *lockContest) addClient(ctx context.Context, who string, do locker) {
	c.running.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(4 * c.hold) { // The pause lets other clients acquire the lock.
			began := time.Now()
			got := do("take")
			if got != "yes" {
				c.mu.Lock()
				if got != "no" {
					c.failures[who] = got
				} else if began.After(c.refused) {
					c.refused = began
				}
				c.mu.Unlock()
				continue
			}
			t, valid := tenure{who: who, from: time.Now()}, began.Add(c.ttl)
			select {
			case f := <-c.inside:
				f(valid)
			case <-time.After(c.hold):
			}
			t.to = time.Now()
			if t.to.After(valid) {
				t.to = valid
			}
			c.mu.Lock()
			c.tenures = append(c.tenures, t)
			c.mu.Unlock()
			do("give") // If the release fails, the lock expires.
		}
	})
}

// whileHeld calls f while a client holds the lock. That client keeps the lock until another client is rejected after f, or until the
// TTL ends.
func (c *lockContest) whileHeld(t *testing.T, f func()) {
	done := make(chan struct{})
	inside := func(valid time.Time) {
		defer close(done)
		f()
		for after, refused := time.Now(), false; !refused && time.Now().Before(valid); time.Sleep(10 * time.Millisecond) {
			c.mu.Lock()
			refused = c.refused.After(after)
			c.mu.Unlock()
		}
	}
	select {
	case c.inside <- inside:
		<-done
	case <-timeoutContext(t).Done():
		t.Fatal("no client acquired the lock before the timeout")
	}
}

// awaitTurns waits until each client has held the lock once more.
func (c *lockContest) awaitTurns(t *testing.T, clients []string) {
	t.Helper()
	since := time.Now()
	for _, who := range clients {
		poll.Eventually(t, "client "+who+" to hold the lock", func() bool {
			c.mu.Lock()
			defer c.mu.Unlock()
			return slices.ContainsFunc(c.tenures, func(x tenure) bool { return x.who == who && x.from.After(since) })
		})
	}
}

// checkExclusion checks that at most limit clients held the lock at once. The clients' context must have ended.
func (c *lockContest) checkExclusion(t *testing.T, limit int) {
	t.Helper()
	c.running.Wait()
	t.Logf("%d turns; the last failure of each client: %.80v", len(c.tenures), c.failures)
	if held := findOverlap(c.tenures, limit); held != nil {
		t.Errorf("%d clients held the lock at once, want at most %d: %v", len(held), limit, held)
	}
}

package sdk

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/cost"
)

// TestKeepAlivesOfSessionsOpenedAtDifferentTimesAreBatched checks that sessions that were opened one after another send their keep-alives
// in shared frames, and that no session expires as a result.
func TestKeepAlivesOfSessionsOpenedAtDifferentTimesAreBatched(t *testing.T) {
	const n, slots, ttl = 1100, 2, 10 * time.Second
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		var all []*Session
		for range n {
			all = append(all, mustOpenSession(t, c, WithTTL(ttl)))
			time.Sleep(7 * time.Millisecond)
		}
		time.Sleep(ttl)
		synctest.Wait()
		since := 0
		f.withLock(func() { since = len(f.nodes["n1:1"].keepAliveSizes) })
		time.Sleep(time.Minute)
		synctest.Wait()
		for _, s := range all {
			if s.State() != Healthy {
				t.Errorf("session %v is %v, want healthy", s.ID(), s.State())
			}
		}
		f.withLock(func() {
			beats := f.nodes["n1:1"].keepAliveSizes[since:]
			sum := 0
			for _, b := range beats {
				sum += b
			}
			if want := n * 18; sum != want { // There are three keep-alives per TTL.
				t.Errorf("the node got %d keep-alives in a minute, want %d", sum, want)
			}
			if most := slots * 18; len(beats) > most {
				t.Errorf("the keep-alives came in %d requests, want at most %d", len(beats), most)
			}
		})
	})
}

// TestKeepAlivesSpreadOutAfterReconnect checks that keep-alives spread out again after a paused process or a broken connection has
// bunched them together.
func TestKeepAlivesSpreadOutAfterReconnect(t *testing.T) {
	const n, slots, ttl = 2100, 4, 10 * time.Second
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		for range n {
			mustOpenSession(t, c, WithTTL(ttl))
		}
		time.Sleep(ttl)
		f.withLock(func() {
			for st := range f.nodes["n1:1"].streams {
				st.breakConn()
			}
		})
		time.Sleep(ttl)
		synctest.Wait()
		f.withLock(func() {
			most := 0
			for _, n := range f.nodes { // The client may have reconnected to any node.
				for _, b := range n.keepAliveSizes[max(0, len(n.keepAliveSizes)-slots):] {
					most = max(most, b)
				}
			}
			if most > 3*n/slots/2 {
				t.Errorf("one TTL after the reconnect, the largest keep-alive request has %d sessions, want at most %d", most, 3*n/slots/2)
			}
		})
	})
}

// TestTimerHeapHoldsEachSessionOnceOrderedByDueTime checks that the timer heap holds each session exactly once, ordered by due time, while
// sessions are opened, ended and rescheduled.
func TestTimerHeapHoldsEachSessionOnceOrderedByDueTime(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		var all []*Session
		for i := range 40 {
			all = append(all, mustOpenSession(t, c, WithTTL(MinTTL+time.Duration(i%7)*time.Second)))
		}
		for i, s := range all {
			if i%3 == 0 {
				if err := s.Close(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(50 * time.Millisecond)
			c.mu.Lock()
			if len(c.sessions.timers) != len(c.sessions.byID) {
				t.Errorf("the timer heap has %d entries for %d sessions, want one each", len(c.sessions.timers), len(c.sessions.byID))
			}
			for at, due := range c.sessions.timers {
				s := c.sessions.byID[due.id]
				wantEqual(t, fmt.Sprint("nextTimerAt of session ", s.id), s.nextTimerAt, due.at)
				wantEqual(t, fmt.Sprint("heapIndex of session ", s.id), s.heapIndex, at)
				if due.slot != &s.timerSlot {
					t.Errorf("heap entry %d does not point to the timer slot of its session %v", at, s.id)
				}
				if at > 0 && c.sessions.timers.Less(at, (at-1)/2) {
					t.Errorf("session %v at timer heap index %d is due before its parent, want it due no earlier", s.id, at)
				}
			}
			c.mu.Unlock()
		}
	})
}

// TestCostOfIdleKeepAlivePassIsZeroAllocations checks that a pass of the keep-alive loop over ten thousand sessions has no cost per session
// if no session is due.
func TestCostOfIdleKeepAlivePassIsZeroAllocations(t *testing.T) {
	c := manySessions(10_000)
	now := c.cfg.Now()
	c.handleTimersLocked(now)
	cost.AtMost(t, "allocations of a pass over 10,000 sessions", testing.AllocsPerRun(100, func() { c.handleTimersLocked(now) }), 0)
}

// manySessions returns an unconnected client with n sessions that were all opened now.
func manySessions(n int) *Client {
	c := newClient(Config{Now: func() time.Duration { return time.Hour }})
	for i := range n {
		s := &Session{
			table:        c.sessions,
			id:           SessionID(i + 1),
			ttl:          DefaultTTL,
			safeTTL:      DefaultTTL / safeTTLDenominator * safeTTLNumerator,
			keepAlives:   keepAliveState{isEstablished: true, leaseStart: time.Hour},
			stateChanged: make(chan struct{}),
			heapIndex:    i,
		}
		c.sessions.byID[s.id] = s
		c.sessions.timers = append(c.sessions.timers, sessionTimer{id: s.id, slot: &s.timerSlot})
	}
	return c
}

// BenchmarkTend measures one pass of the keep-alive loop over many sessions, of which none is due.
func BenchmarkTend(b *testing.B) {
	for _, n := range []int{100, 10_000, 100_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			c := manySessions(n)
			now := c.cfg.Now()
			c.handleTimersLocked(now)
			b.ReportAllocs()
			for b.Loop() {
				c.handleTimersLocked(now)
			}
		})
	}
}

// TestBackgroundReleaseSharesFrameWithNextLockRequest checks that a background release and the next lock request travel in one frame. A
// synchronous release cannot share that frame.
func TestBackgroundReleaseSharesFrameWithNextLockRequest(t *testing.T) {
	for _, opts := range [][]LockOption{nil, {BackgroundRelease()}} {
		withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
			s := mustOpenSession(t, c)
			synctest.Wait()
			f.withLock(func() { f.nodes["n1:1"].frameSizes = nil })
			for range 200 {
				l, err := s.Lock(t.Context(), "job", opts...)
				if err == nil {
					err = l.Unlock(t.Context())
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			f.withLock(func() {
				if frames := f.nodes["n1:1"].frameSizes; slices.Contains(frames, 2) != (opts != nil) {
					t.Errorf("the numbers of requests per frame are %v, want %s", frames, map[bool]string{
						true: "a frame with 2 requests with BackgroundRelease", false: "no frame with 2 requests without BackgroundRelease",
					}[opts != nil])
				}
			})
		})
	}
}

func TestConcurrentNewSessionCallsShareOneRoundTrip(t *testing.T) {
	const n, roundTrip = 200, 100 * time.Millisecond
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		f.withLock(func() { f.nodes["n1:1"].responseDelay = roundTrip })
		begin := time.Now()
		var opening sync.WaitGroup
		for range n {
			opening.Go(func() {
				_, err := c.NewSession(t.Context(), WithTTL(time.Minute))
				wantError(t, "NewSession", err, nil)
			})
		}
		opening.Wait()
		wantEqual(t, "the time to open all sessions", time.Since(begin), roundTrip)
		f.withLock(func() { wantEqual(t, "the number of sessions in the cell", f.sessionCount(), n) })
	})
}

func TestFailedNewSessionLeavesNoSessionOpen(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		full := &api.Error{Code: api.Code_LIMIT_REACHED, Message: "too many sessions", Definite: true}
		f.setHook("n1:1", faultOnNth(1, fault{refuse: full}, isOpen))
		_, err := c.NewSession(t.Context())
		wantError(t, "NewSession with a rejected request", err, ErrLimitReached)
		f.setHook("n1:1", faultOnNth(1, fault{delay: 2 * time.Second}, isOpen))
		_, err = c.NewSession(timeoutContext(t, time.Second))
		wantError(t, "NewSession with a late response", err, context.DeadlineExceeded)
		time.Sleep(5 * time.Second)
		f.withLock(func() {
			wantEqual(t, "the number of sessions that the cell opened", len(f.nonces), 1)
			wantEqual(t, "the number of sessions that remain", f.sessionCount(), 0)
		})
	})
}

package sdk

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/bounds"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestSequenceNumberIsAcknowledgedOnlyAfterAllEarlierOnes(t *testing.T) {
	var q sequenceTracker
	for range 4 {
		q.next()
	}
	for _, step := range []struct{ resolve, acked uint64 }{{2, 0}, {1, 2}, {1, 2}, {4, 2}, {9, 2}, {3, 4}} {
		q.resolve(step.resolve)
		if q.acked != step.acked {
			t.Errorf("after resolving %d, the acknowledged sequence number is %d, want %d", step.resolve, q.acked, step.acked)
		}
	}
	if next := q.next(); next != 5 || len(q.resolved) != 1 {
		t.Errorf("next() = %d with %d tracked sequence numbers, want 5 with 1", next, len(q.resolved))
	}
}

// manyCommands is more commands than the cell remembers responses for.
const manyCommands = bounds.Replies * 3 / 2

func doNothing(context.Context, Token) error { return nil }

// inGoroutines calls f in n goroutines, and fails the test once if any call returns an error.
func inGoroutines(t *testing.T, n int, f func(i int) error) {
	t.Helper()
	var failed atomic.Int32
	var last atomic.Pointer[error]
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() {
			if err := f(i); err != nil {
				failed.Add(1)
				last.Store(&err)
			}
		})
	}
	all.Wait()
	if failed.Load() > 0 {
		t.Errorf("%d of %d goroutines failed, want none; the last error is %v", failed.Load(), n, *last.Load())
	}
}

// withDelayedCell is like withFakeCell, but delays the responses, so that many requests are in flight at once.
func withDelayedCell(t *testing.T, test func(t *testing.T, f *fakeCell, c *Client)) {
	withFakeCell(t, func(c *Config) { c.Endpoints = c.Endpoints[:1] }, func(t *testing.T, f *fakeCell, c *Client) {
		f.withLock(func() { f.nodes["n1:1"].responseDelay = 10 * time.Millisecond })
		test(t, f, c)
	})
}

// TestBurstOfRequestsStaysWithinStoredResponseLimit checks that any number of goroutines can share a client, and that the cell never
// rejects a command because the session has too many stored responses.
func TestBurstOfRequestsStaysWithinStoredResponseLimit(t *testing.T) {
	n := manyCommands
	if tier.Includes(tier.Clients) {
		n = 50_000
	}
	for name, opts := range map[string][]LockOption{"plain": nil, "background release": {BackgroundRelease()}} {
		t.Run(name, func(t *testing.T) {
			withDelayedCell(t, func(t *testing.T, f *fakeCell, c *Client) {
				inGoroutines(t, n, func(i int) error {
					if err := c.Do(t.Context(), fmt.Sprint("first/", i), doNothing, opts...); err != nil {
						return err
					}
					return c.Do(t.Context(), fmt.Sprint("second/", i), doNothing, opts...)
				})
				if sent := f.requestCount("first_lock") + f.requestCount("acquire"); sent != 2*n {
					t.Errorf("%d lock requests were sent for %d calls, want one each", sent, 2*n)
				}
			})
		})
	}
}

// TestBurstOfCancelledLockRequestsLeavesNoWaitersOrBacklog checks that cancelled lock requests leave nothing behind and block nothing,
// whether they are queued in the cell, in flight, or not yet sent.
func TestBurstOfCancelledLockRequestsLeavesNoWaitersOrBacklog(t *testing.T) {
	for _, after := range []time.Duration{0, time.Second} {
		withDelayedCell(t, func(t *testing.T, f *fakeCell, c *Client) {
			mustLock(t, mustOpenSession(t, c), "busy")
			wantError(t, "the first Do", c.Do(t.Context(), "free", doNothing), nil)
			ctx := timeoutContext(t, after+time.Millisecond)
			inGoroutines(t, manyCommands, func(int) error {
				if err := c.Do(ctx, "busy", doNothing); ctx.Err() == nil {
					return fmt.Errorf("Do returned early: %w", err)
				}
				return nil
			})
			wantError(t, "Do with a free lock", c.Do(t.Context(), "free", doNothing), nil)
			time.Sleep(time.Second)
			synctest.Wait()
			q := &c.shared.session.sequences
			_, waiters := f.queueSizes("busy")
			wantEqual(t, "waiters after the cancellations", waiters, 0)
			wantEqual(t, "the last acknowledged sequence number", q.acked, q.lastAssigned)
			wantEqual(t, "commands in the backlog", q.backlog.Len(), 0)
		})
	}
}

// TestBurstOfThrottledRequestsNeitherFailsNorBlocksReleases checks that commands that the cell delays, for example under a request
// quota, neither fail nor block releases.
func TestBurstOfThrottledRequestsNeitherFailsNorBlocksReleases(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s, start, admitted := mustOpenSession(t, c), time.Now(), 0
		f.setHook("n1:1", func(r *api.Request) fault {
			if !isAcquire(r) {
				return fault{}
			}
			if (r.GetAcquire().GetSequence() == 1 && time.Since(start) < 10*time.Second) ||
				admitted > 500*int(1+time.Since(start).Seconds()) {
				return fault{refuse: &api.Error{Code: api.Code_OVERLOADED, Definite: true, RetryAfterMs: 1000}}
			}
			admitted++
			return fault{}
		})
		inGoroutines(t, manyCommands, func(i int) error {
			l, err := s.Lock(t.Context(), fmt.Sprint(i))
			if err != nil {
				return err
			}
			return l.Unlock(timeoutContext(t, time.Millisecond))
		})
	})
}

// TestBurstOfTxnsWithLargeResponsesAppliesEachTxnOnce covers responses so large that a session reaches its byte limit for stored
// responses long before its count limit. Each transaction must still take effect exactly once, even if the connection breaks while
// transactions are in flight.
func TestBurstOfTxnsWithLargeResponsesAppliesEachTxnOnce(t *testing.T) {
	const n = 50
	for _, reconnect := range []bool{false, true} {
		withDelayedCell(t, func(t *testing.T, f *fakeCell, c *Client) {
			s := mustOpenSession(t, c)
			f.withLock(func() { f.putKeys(strings.Repeat("x", 200<<10), "large") })
			if reconnect {
				time.AfterFunc(5*time.Millisecond, func() { f.breakConnections("n1:1") })
			}
			inGoroutines(t, 2*n, func(i int) (err error) {
				if i < n {
					_, err = s.Txn(t.Context(), Txn{Then: []Op{RangeOp(One("large")), PutOp("counter", nil)}})
				} else {
					time.Sleep(time.Millisecond)
					_, err = s.Lock(t.Context(), fmt.Sprint(i))
				}
				return err
			})
			got, err := c.Range(t.Context(), One("counter"))
			if err != nil {
				t.Fatal(err)
			}
			wantEqual(t, "the counter's version", got.KVs[0].Version, n)
			if !reconnect && f.requestCount("txn") == n {
				t.Errorf("setup: exactly %d transactions were sent, want retries caused by the limit on stored responses", n)
			}
		})
	}
}

// TestManyLockRequestsThatExpireWhileDisconnectedReportWhy checks that every caller gets the right error when many claims end during a
// disconnect, although the cell remembers the reasons for only the last few claims of a session.
func TestManyLockRequestsThatExpireWhileDisconnectedReportWhy(t *testing.T) {
	const n = 100
	for name, tt := range map[string]struct {
		option LockOption
		outage time.Duration
		wanted error
	}{
		"wait":    {WithWait(time.Second), waitGrace / 2, ErrWaitTimedOut},
		"at most": {AtMost(10 * time.Millisecond), 20 * time.Second, ErrHoldExpired},
	} {
		t.Run(name, func(t *testing.T) {
			withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
				holder, s := mustOpenSession(t, c, WithTTL(time.Hour)), mustOpenSession(t, c, WithTTL(time.Hour), WithSessionLockDelay(0))
				mustLock(t, holder, "busy")
				var results []<-chan error
				for range n {
					results = append(results, lockInBackground(t.Context(), s, "busy", tt.option))
				}
				whileDisconnected(f, tt.outage, func() {
					if tt.wanted == ErrHoldExpired {
						f.endSession(holder.ID())
					}
				})
				for _, result := range results {
					wantError(t, "Lock after the reconnect", <-result, tt.wanted)
				}
			})
		})
	}
}

func TestOnlyFullResponseCacheIsRecognizedAmongLimits(t *testing.T) {
	for _, tt := range []struct {
		cause   api.Cause
		message string
		want    bool
	}{
		{api.Cause_RESPONSE_CACHE_FULL, "any wording", true},
		{api.Cause_CAUSE_UNSPECIFIED, `lock "unacknowledged replies" has 9 waiters, which is the limit`, false},
	} {
		err := errorFromWire("lock", "x", &api.Error{Code: api.Code_LIMIT_REACHED, Cause: tt.cause, Message: tt.message})
		if got := errors.Is(err, errResponseCacheFull); got != tt.want {
			t.Errorf("the cause %v with the message %q means a full cache: %t, want %t", tt.cause, tt.message, got, tt.want)
		}
	}
}

package sdk

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/memcell"
)

// TestMaxHoldTimeEndsLockWhileDisconnected checks that a disconnected holder loses its lock when its maximum hold time is over, without
// waiting for its session to expire.
func TestMaxHoldTimeEndsLockWhileDisconnected(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := mustOpenSession(t, c, WithTTL(time.Hour))
		l, e := mustLock(t, s, "job", AtMost(time.Minute)), mustLead(t, s, "site", "", AtMost(2*time.Minute))
		free := mustLock(t, s, "free")
		if left := time.Until(l.Deadline()); left > time.Minute || left < time.Minute-time.Second {
			t.Errorf("the lock's deadline is in %v, want 59s to 1m", left)
		}
		f.disconnectAll()
		began := time.Now()
		<-l.Done()
		if took := time.Since(began); took != time.Minute || e.Err() != nil {
			t.Errorf("the lock ended after %v, want 1m; the leadership then had the error %v, want none", took, e.Err())
		}
		wantError(t, "the lock after its maximum hold time", l.Err(), ErrHoldExpired)
		wantError(t, "Unlock", l.Unlock(t.Context()), ErrHoldExpired)
		wantEqual(t, "the lock's error message", l.Err().Error(), `lock "job": the maximum hold time has passed`)
		<-e.Done()
		wantError(t, "the leadership after its maximum hold time", e.Err(), ErrHoldExpired)
		wantError(t, "the session", s.Err(), nil)
		wantError(t, "the lock without a hold time", free.Err(), nil)
		wantEqual(t, "grants with a running hold time", len(s.claims.expiring), 0)
		f.restoreNodes()
	})
}

func TestInvalidHoldTimesAreRejected(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := mustOpenSession(t, c)
		for _, o := range []ClaimOption{AtLeast(-1), AtLeast(MaxAtLeast + 1), AtMost(-1), AtMost(MaxAtMost + 1)} {
			_, err := s.Lock(t.Context(), "job", o)
			wantError(t, "Lock", err, ErrInvalid)
			_, err = s.Campaign(t.Context(), "site", nil, o)
			wantError(t, "Campaign", err, ErrInvalid)
		}
		_, err := s.Lock(t.Context(), "job", Shared(), AtLeast(time.Second))
		wantError(t, "a shared Lock with AtLeast", err, ErrInvalid)
	})
}

// TestMaxHoldTimeOfLeaderExcludesTimeInQueue checks that a leader with AtMost stops when the cell ends its leadership. It must not stop
// later if responses are delayed, or earlier because it waited in the queue, even if it was disconnected when it was elected.
// TestOptionPairsPreserveLockGuarantees checks the same for locks.
func TestMaxHoldTimeOfLeaderExcludesTimeInQueue(t *testing.T) {
	for _, disconnected := range []bool{false, true} {
		withDelayedCell(t, func(t *testing.T, f *fakeCell, c *Client) {
			first, s := mustOpenSession(t, c), mustOpenSession(t, c, WithTTL(time.Hour))
			mustLead(t, first, "site", "")
			var granted time.Time
			time.AfterFunc(time.Minute, func() {
				grant := func() {
					f.endSession(first.ID())
					granted = time.Now()
				}
				if disconnected {
					whileDisconnected(f, time.Second, grant)
				} else {
					f.withLock(grant)
				}
			})
			l := mustLead(t, s, "site", "", AtMost(5*time.Second))
			if left := l.Deadline().Sub(granted); left > 5*time.Second || left < 5*time.Second-time.Millisecond {
				t.Errorf("with disconnected = %t, the deadline is %v after the grant, want 4.999s to 5s", disconnected, left)
			}
		})
	}
}

// TestMaxHoldTimeIsNotShortenedBySlowRequest checks that the time that a request takes to reach the cell is not permanently deducted
// from the maximum hold time.
func TestMaxHoldTimeIsNotShortenedBySlowRequest(t *testing.T) {
	for _, delay := range []time.Duration{300 * time.Millisecond, 900 * time.Millisecond} {
		bubble.Test(t, func(t *testing.T) {
			node, start := memcell.NewNode(t, time.Now()), time.Now()
			first := true
			memcell.On(node, func(*api.AcquireRequest) (f memcell.Fault) {
				if first {
					first, f.Delay = false, delay
				}
				return f
			})
			c, err := Dial(t.Context(), Config{
				Endpoints: []string{"n1:1"},
				Dial:      node.Dial,
				Now:       func() time.Duration { return time.Since(start) + time.Hour },
			})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			<-mustLock(t, mustOpenSession(t, c), "job", AtMost(500*time.Millisecond)).Done()
			if took := time.Since(start); took != delay+500*time.Millisecond {
				t.Errorf("with a request delay of %v the lock ended after %v, want 500ms more than the delay", delay, took)
			}
		})
	}
}

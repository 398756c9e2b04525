package sdk_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/conch-lock/conch/conchtest"
	"github.com/conch-lock/conch/sdk"
)

// TestBackgroundReleaseDoesNotBlockAndArrivesAfterOutage checks that a background release does not block while the cell is unreachable,
// and that it arrives once the cell is reachable again.
func TestBackgroundReleaseDoesNotBlockAndArrivesAfterOutage(t *testing.T) {
	c := newRealCluster(t, conchtest.Nodes(1))
	client := c.Dial(sdk.Config{SessionTTL: time.Minute})
	_, other := c.newSession()
	var reconnect func()
	leave := func(context.Context, sdk.Token) error {
		reconnect = c.Disconnect(client)
		return nil
	}

	c.must(client.Do(c.ctx, "job", leave, sdk.BackgroundRelease()))
	if _, err := other.TryLock(c.ctx, "job"); !errors.Is(err, sdk.ErrHeld) {
		t.Fatalf("TryLock returned %v while the releasing client is disconnected, want ErrHeld", err)
	}
	reconnect()
	if ended := c.mustLock(other, "job").Predecessor().Ended; ended != sdk.ReasonReleased {
		t.Errorf("the lock ended as %q, want %q", ended, sdk.ReasonReleased)
	}

	c.must(client.Lead(c.ctx, "chief", leave, sdk.BackgroundRelease()))
	reconnect()
	l, err := other.Campaign(c.ctx, "chief", nil)
	c.must(err)
	if ended := l.Predecessor().Ended; ended != sdk.ReasonReleased {
		t.Errorf("the leadership ended as %q, want %q", ended, sdk.ReasonReleased)
	}
}

// TestCloseAfterBackgroundReleaseEndsLockAsReleased checks that a background release followed by Close ends the lock as released, not
// as a result of its session's end.
func TestCloseAfterBackgroundReleaseEndsLockAsReleased(t *testing.T) {
	c := newRealCluster(t, conchtest.Nodes(1))
	client, s := c.newSession()
	_, other := c.newSession()
	l := c.mustLock(s, "job", sdk.BackgroundRelease(), sdk.WithLockDelay(time.Hour))
	over, cancel := context.WithCancel(c.ctx)
	cancel()

	reconnect := c.Disconnect(client)
	c.must(l.Unlock(over))
	if l.Unlock(over) == nil || s.Close(over) == nil {
		t.Error("a second Unlock or Session.Close returned no error with a cancelled context during an outage, want errors from both")
	}
	reconnect()
	c.must(s.Close(c.ctx))
	c.must(l.Unlock(over))
	next, err := other.TryLock(c.ctx, "job")
	c.must(err)
	if ended := next.Predecessor().Ended; ended != sdk.ReasonReleased {
		t.Errorf("the lock ended as %q, want %q", ended, sdk.ReasonReleased)
	}
}

// TestTryLockSucceedsRightAfterOwnBackgroundRelease checks that a session that tries a lock right after releasing it in the background
// finds the lock free.
func TestTryLockSucceedsRightAfterOwnBackgroundRelease(t *testing.T) {
	c := newRealCluster(t, conchtest.Nodes(1))
	_, s := c.newSession()
	var last sdk.Token
	for range 50 {
		l, err := s.TryLock(c.ctx, "job", sdk.BackgroundRelease())
		c.must(err)
		if l.Token() <= last {
			t.Fatalf("TryLock got token %d, want more than %d", l.Token(), last)
		}
		last = l.Token()
		c.must(l.Unlock(c.ctx))
	}
}

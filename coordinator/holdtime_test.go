package coordinator

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/sdk"
)

// TestHold checks that the cell ends a grant at its maximum hold time, and keeps other clients out until its minimum hold
// time has passed.
func TestHold(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		const most, least = 300 * time.Millisecond, 600 * time.Millisecond
		node := newMemNode(t, nil)
		first, next := node.newSession(), node.newSession()

		if _, err := first.Lock(t.Context(), "long", sdk.AtMost(time.Hour)); err != nil {
			t.Fatal(err)
		}
		l, err := first.Lock(t.Context(), "job", sdk.AtMost(most))
		if err != nil {
			t.Fatal(err)
		}
		if info, err := node.dialSDK().ShowLock(t.Context(), "long"); err != nil || len(info.Holders) != 1 || info.Holders[0].Until == nil {
			t.Errorf("shown: %+v, %v", info, err)
		}
		after, err := next.Lock(t.Context(), "job", sdk.AtLeast(least))
		if err != nil {
			t.Fatal(err)
		}
		if took := after.Since().Sub(l.Since()); took < most {
			t.Errorf("the next one was granted after %v", took)
		}
		eventually(t, "the first one to hear of it, on its own connection", func() bool { return l.Err() != nil })
		if !errors.Is(l.Err(), sdk.ErrHoldExpired) || after.Predecessor().Ended != sdk.ReasonExpired {
			t.Errorf("the first one ended with %v, and the next one is told %v", l.Err(), after.Predecessor())
		}
		if err := after.Unlock(t.Context()); err != nil {
			t.Fatal(err)
		}
		last, err := first.Lock(t.Context(), "job")
		if err != nil {
			t.Fatal(err)
		}
		if took := last.Since().Sub(after.Since()); took < least {
			t.Errorf("after a release the last one was granted %v after the grant before", took)
		}

		e, err := first.Campaign(t.Context(), "site", nil, sdk.AtMost(most))
		if err != nil {
			t.Fatal(err)
		}
		<-e.Done()
		if !errors.Is(e.Err(), sdk.ErrHoldExpired) {
			t.Errorf("the leadership ended with %v", e.Err())
		}
	})
}

// TestHoldBelowItsLevel checks that a cell whose feature level has no hold time limits rejects them with a specific error.
func TestHoldBelowItsLevel(t *testing.T) {
	node := newMemNode(t, func(cfg *Config) { cfg.MaxLevel = int(machine.Released) })
	s := node.newSession()
	for what, o := range map[string]sdk.LockOption{"at_most_ms": sdk.AtMost(time.Hour), "at_least_ms": sdk.AtLeast(time.Minute)} {
		if _, err := s.Lock(t.Context(), "job", o); !errors.Is(err, sdk.ErrNotEnabled) || !strings.Contains(err.Error(), what) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if _, err := s.TryLock(t.Context(), "job"); err != nil {
		t.Errorf("nobody should hold it: %v", err)
	}
}

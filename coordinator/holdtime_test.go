package coordinator

import (
	"errors"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// TestMinimumAndMaximumHoldTimesAreEnforced checks that the cell ends a grant at its maximum hold time, and keeps other clients out
// until its minimum hold time has passed.
func TestMinimumAndMaximumHoldTimesAreEnforced(t *testing.T) {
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
		if info, err := node.dialSDK().ShowLock(t.Context(), "long"); err != nil {
			t.Errorf("ShowLock failed: %v", err)
		} else if len(info.Holders) != 1 || info.Holders[0].Until == nil {
			t.Errorf("the lock has the holders %+v, want one holder with Until set to the end of its maximum hold time", info.Holders)
		}
		after, err := next.Lock(t.Context(), "job", sdk.AtLeast(least))
		if err != nil {
			t.Fatal(err)
		}
		if took := after.Since().Sub(l.Since()); took < most {
			t.Errorf("the next holder was granted %v after the first, want at least %v", took, most)
		}
		eventually(t, "the first holder to learn that its grant has ended", func() bool { return l.Err() != nil })
		if !errors.Is(l.Err(), sdk.ErrHoldExpired) || after.Predecessor().Ended != sdk.ReasonExpired {
			t.Errorf("the first holder has the error %v and the next holder sees the end reason %v, want ErrHoldExpired and %v",
				l.Err(), after.Predecessor().Ended, sdk.ReasonExpired)
		}
		if err := after.Unlock(t.Context()); err != nil {
			t.Fatal(err)
		}
		last, err := first.Lock(t.Context(), "job")
		if err != nil {
			t.Fatal(err)
		}
		if took := last.Since().Sub(after.Since()); took < least {
			t.Errorf("after an early release, the next grant came %v after the previous one, want at least %v", took, least)
		}

		e, err := first.Campaign(t.Context(), "site", nil, sdk.AtMost(most))
		if err != nil {
			t.Fatal(err)
		}
		<-e.Done()
		if !errors.Is(e.Err(), sdk.ErrHoldExpired) {
			t.Errorf("the leadership ended with %v, want ErrHoldExpired", e.Err())
		}
	})
}

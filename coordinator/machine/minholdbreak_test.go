package machine

import (
	"testing"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// TestBreakAfterRestoreEndsMinimumHoldButNotLockDelay checks that a break ends the minimum hold time of a holder in a backup, but not
// the delay that protects against that holder.
func TestBreakAfterRestoreEndsMinimumHoldButNotLockDelay(t *testing.T) {
	m := New(Limits{})
	defer m.Close()
	id := applyAt(t, m, year2027, &OpenSession{Nonce: sessions.Nonce{1}, TTL: 10_000}).Session
	grant := applyAt(t, m, year2027, &Acquire{
		Session: id, Sequence: 1,
		Items: []locks.Item{{Name: "a"}},
		Min:   3_600_000,
	})
	if err := m.Renew(Renewal{CellIncarnation: 1, Millis: year2027}); err != nil {
		t.Fatal(err)
	}
	if p := applyAt(t, m, year2027, &Break{Name: "a", Token: grant.Claim.Token, Reason: "repaired"}); p.Code != OK {
		t.Fatalf("the break was rejected: %s", p.Message)
	}
	if left := m.Locks().Get("a").DelayedUntil() - m.Now(); left != 10*sessions.Second {
		t.Errorf("the remaining lock delay is %d µs, want the holder's TTL of 10 s", left)
	}
}

package machine

import (
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// Hold sets the minimum and maximum hold time of a lock claim or candidacy: see [locks.Hold]. It was added in level 3.
type Hold struct {
	Min, Max uint64 // minimum and maximum in milliseconds; 0 means none
}

func (h Hold) isZero() bool { return h == Hold{} }

// serialize encodes or decodes the hold times at the end of a command. They are omitted if both are zero.
func (h *Hold) serialize(c *record.Codec) {
	if c.Tail(3, !h.isZero()) {
		record.Uint(c, &h.Min, &h.Max)
		if h.isZero() {
			c.Fail("a hold without bounds: it is left out")
		}
	}
}

// check validates the hold times. It clamps them before converting, because a large value could overflow in microseconds and
// then pass the check.
func (h Hold) check() error {
	const clampMillis = uint64(locks.MaxHold/sessions.Millisecond) + 1
	return locks.CheckHold(
		sessions.Duration(min(h.Min, clampMillis))*sessions.Millisecond,
		sessions.Duration(min(h.Max, clampMillis))*sessions.Millisecond)
}

func (h Hold) durations() (minHold, maxHold sessions.Duration) {
	return sessions.Duration(h.Min) * sessions.Millisecond, sessions.Duration(h.Max) * sessions.Millisecond
}

// setHoldLimits copies the minimum hold time and the remaining maximum hold time of c into d.
func (d *ClaimState) setHoldLimits(c *locks.Claim, now sessions.Time) {
	if c.Hold == nil {
		return
	}
	d.Min, d.Left = c.Hold.Min, c.Hold.Max
	if c.Granted() && c.Deadline != 0 {
		d.Left = max(c.Deadline-now, 1)
	}
}

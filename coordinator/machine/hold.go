package machine

import (
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/record"
	"github.com/conch-lock/conch/sessions"
)

// Hold bounds how long a claim or candidacy holds what it is granted; see [locks.Hold]. It is
// new in level 3.
type Hold struct {
	Least, Most uint64 // milliseconds, 0: no bound
}

func (h Hold) none() bool { return h == Hold{} }

// code codes the bounds at the end of a command, if there are any.
func (h *Hold) code(c *record.Codec) {
	if c.Tail(3, !h.none()) {
		if record.Uint(c, &h.Least, &h.Most); h.none() {
			c.Fail("a hold without bounds: it is left out")
		}
	}
}

// check cuts the bounds before it converts them: a large number could overflow in microseconds, and
// seem to be allowed.
func (h Hold) check() error {
	const most = uint64(locks.MaxHold/sessions.Millisecond) + 1
	return locks.CheckHold(
		sessions.Duration(min(h.Least, most))*sessions.Millisecond,
		sessions.Duration(min(h.Most, most))*sessions.Millisecond)
}

func (h Hold) bounds() (least, most sessions.Duration) {
	return sessions.Duration(h.Least) * sessions.Millisecond, sessions.Duration(h.Most) * sessions.Millisecond
}

// bound sets how long a claim may hold its locks.
func (d *Claimed) bound(c *locks.Claim, now sessions.Time) {
	if c.Hold == nil {
		return
	}
	d.Least, d.Left = c.Hold.Least, c.Hold.Most
	if c.Granted() && c.Deadline != 0 {
		d.Left = max(c.Deadline-now, 1)
	}
}

package locks

import (
	"fmt"

	"github.com/conch-lock/conch/record"
	"github.com/conch-lock/conch/sessions"
)

// Hold bounds how long a claim holds its locks. Most claims have no bounds.
type Hold struct {
	// Least is how long no other claim is granted its locks, counted from the grant, also when
	// the claim ends before. An operator can end it; 0: no bound.
	Least sessions.Duration
	// Most is how long after the grant the cell ends it; 0: no bound.
	Most sessions.Duration
	// Began is the cluster time of the grant.
	Began sessions.Time
}

// Ends is when the cell ends a grant with these bounds; 0: never.
func (h *Hold) Ends() sessions.Time {
	if h == nil || h.Most == 0 {
		return 0
	}
	return h.Began + h.Most
}

// MaxHold is the longest Hold.Most. The longest Hold.Least is MaxDelay.
const MaxHold = 365 * 24 * 3600 * sessions.Second

// maxTime bounds cluster time, so that its sums with durations fit into 64 bits.
const maxTime = 1 << 60

// hold returns the bounds of a request; nil for none.
func (q *Request) hold() *Hold {
	if q.Least == 0 && q.Most == 0 {
		return nil
	}
	return &Hold{Least: q.Least, Most: q.Most}
}

// begin starts the time of a claim that is being granted.
func (t *Table) begin(at Step, c *Claim) {
	if c.due >= 0 {
		t.deadlines.Remove(c)
	}
	c.Deadline = 0
	if c.Hold == nil {
		return
	}
	c.Hold.Began = at.Now
	if c.Hold.Most > 0 {
		c.Deadline = at.Now + c.Hold.Most
		t.deadlines.Push(c)
	}
}

// ClosedUntil is when another claim can be granted if this one ends so: not before the end
// of its delay, nor before its Hold.Least is over. It may be in the past.
func (c *Claim) ClosedUntil(now sessions.Time, why Why) (until sessions.Time) {
	if why != Released {
		until = now + c.Delay
	}
	if c.Hold != nil && why != Broken {
		until = max(until, c.Hold.Began+c.Hold.Least)
	}
	return until
}

// lockDelayEnd is when the lock delay ends if the claim ends so; now if it has none.
func (c *Claim) lockDelayEnd(now sessions.Time, why Why) sessions.Time {
	if why == Released {
		return now
	}
	return now + c.Delay
}

// Waive lets another claim be granted as soon as this one ends.
func (c *Claim) Waive() {
	c.Delay = 0
	if c.Hold != nil {
		c.Hold.Least = 0
	}
}

// Sole reports whether a claim that has ended is the only reason for the delay of its locks, with nothing but its
// Delay. Its holder can end that.
func (c *Claim) Sole() bool { return c.marks&sole != 0 }

// bounded is added to the mode of a holder that a Hold follows.
const bounded = 0x80

// Append encodes the bounds.
func (h *Hold) Append(b []byte) []byte {
	b = record.AppendInt(b, h.Least)
	b = record.AppendInt(b, h.Most)
	return record.AppendInt(b, h.Began)
}

// ReadHold reads what Append wrote.
func ReadHold(r *record.Reader) *Hold {
	h := &Hold{Least: readDuration(r), Most: readDuration(r), Began: readDuration(r)}
	if err := CheckHold(h.Least, h.Most); err != nil {
		r.Fail("%v", err)
	}
	if h.Began < 0 || h.Began > maxTime {
		r.Fail("a grant at cluster time %d: 0 to %d are known", h.Began, int64(maxTime))
	}
	return h
}

// CheckHold returns an error if the bounds are not allowed.
func CheckHold(least, most sessions.Duration) error {
	switch {
	case least < 0 || least > MaxDelay:
		return fmt.Errorf("held for at least %d ms: 0 to %d are allowed", least/sessions.Millisecond, MaxDelay/sessions.Millisecond)
	case most < 0 || most > MaxHold:
		return fmt.Errorf("held for at most %d ms: 0 to %d are allowed", most/sessions.Millisecond, MaxHold/sessions.Millisecond)
	}
	return nil
}

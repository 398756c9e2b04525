package locks

import (
	"fmt"

	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/sessions"
)

// Hold is the minimum and maximum time for which a claim holds its locks. Most claims have no such limits.
type Hold struct {
	// Min is the minimum hold time: no other claim gets the locks for this long after the grant, even if the claim ends
	// earlier. An operator can cut it short. 0 means no minimum.
	Min sessions.Duration
	// Max is the maximum hold time, after which the cell ends the grant. 0 means no maximum.
	Max sessions.Duration
	// GrantedAt is the cluster time of the grant.
	GrantedAt sessions.Time
}

// Ends returns when the maximum hold time expires, or 0 if there is no maximum.
func (h *Hold) Ends() sessions.Time {
	if h == nil || h.Max == 0 {
		return 0
	}
	return h.GrantedAt + h.Max
}

// MaxHold is the longest Hold.Max. The longest Hold.Min is MaxDelay.
const MaxHold = 365 * 24 * 3600 * sessions.Second

// maxTime limits cluster time, so that adding a duration cannot overflow 64 bits.
const maxTime = 1 << 60

// holdLimits returns the minimum and maximum hold time of the request, or nil if it has neither.
func (q *Request) holdLimits() *Hold {
	if q.Min == 0 && q.Max == 0 {
		return nil
	}
	return &Hold{Min: q.Min, Max: q.Max}
}

// startHoldTimer replaces the wait deadline of a claim that is being granted with the end of its maximum hold time, if any.
func (t *Table) startHoldTimer(at Step, c *Claim) {
	if c.heapIndex >= 0 {
		t.deadlines.Remove(c)
	}
	c.Deadline = 0
	if c.Hold == nil {
		return
	}
	c.Hold.GrantedAt = at.Now
	if c.Hold.Max > 0 {
		c.Deadline = at.Now + c.Hold.Max
		t.deadlines.Push(c)
	}
}

// closedUntil returns until when all of c's locks are delayed if c ends in this step for the given reason. This is the later of the
// end of the lock delay and the end of the minimum hold time, and may be in the past.
func (c *Claim) closedUntil(at Step, why EndReason) (until sessions.Time) {
	until = c.lockDelayEnd(at, why)
	if c.Hold != nil && why != Broken {
		until = max(until, c.Hold.GrantedAt+c.Hold.Min)
	}
	return until
}

// lockDelayEnd returns when the lock delay ends if the claim ends in this step for the given reason. It returns the present if there is
// no delay, or if a [LostGrant] provides the delay.
func (c *Claim) lockDelayEnd(at Step, why EndReason) sessions.Time {
	if why == Released || at.KeepsLost {
		return at.Now
	}
	return at.Now + c.Delay
}

// Waive lets another claim be granted as soon as this claim ends, because its holder gives it up.
func (c *Claim) Waive() {
	c.flags |= handedOver
	c.Delay = 0
	c.DropMinHold()
}

// DropMinHold cancels the minimum hold time of a claim that is about to end. Its lock delay remains.
func (c *Claim) DropMinHold() {
	if c.Hold != nil {
		c.Hold.Min = 0
	}
}

// Sole reports whether the lock delay of this ended claim is the only reason why its locks are unavailable. In that case the
// former holder may end the delay early.
func (c *Claim) Sole() bool { return c.flags&soleDelayCause != 0 }

// hasHoldBit is set in the mode byte of an encoded holder if an encoded Hold follows.
const hasHoldBit = 0x80

// Append encodes the hold time limits.
func (h *Hold) Append(b []byte) []byte {
	b = record.AppendInt(b, h.Min)
	b = record.AppendInt(b, h.Max)
	return record.AppendInt(b, h.GrantedAt)
}

// ReadHold decodes limits that were encoded by [Hold.Append].
func ReadHold(r *record.Reader) *Hold {
	h := &Hold{Min: readDuration(r), Max: readDuration(r), GrantedAt: readDuration(r)}
	if err := CheckHold(h.Min, h.Max); err != nil {
		r.Fail("%v", err)
	}
	if h.GrantedAt < 0 || h.GrantedAt > maxTime {
		r.Fail("a grant at cluster time %d: 0 to %d are known", h.GrantedAt, int64(maxTime))
	}
	return h
}

// CheckHold returns an error if the minimum or maximum hold time is out of range.
func CheckHold(minHold, maxHold sessions.Duration) error {
	switch {
	case minHold < 0 || minHold > MaxDelay:
		return fmt.Errorf("held for at least %d ms: 0 to %d are allowed", minHold/sessions.Millisecond, MaxDelay/sessions.Millisecond)
	case maxHold < 0 || maxHold > MaxHold:
		return fmt.Errorf("held for at most %d ms: 0 to %d are allowed", maxHold/sessions.Millisecond, MaxHold/sessions.Millisecond)
	}
	return nil
}

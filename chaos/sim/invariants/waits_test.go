package invariants

import (
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

func TestWaitCheckerDetectsEarlyOrMissedWaitTimeouts(t *testing.T) {
	id := locks.ClaimID{Session: 1, Sequence: 1}
	at := func(ms int64) sessions.Time { return sessions.Time(ms) * sessions.Millisecond }
	// begin returns a checker with a claim that starts a 50 ms wait at 100 ms, followed by log entries at the given times.
	begin := func(later ...int64) *WaitChecker {
		c := NewWaitChecker(nil)
		c.beginEntry(at(100), at(100))
		c.startWait(id, 50)
		for _, ms := range later {
			c.beginEntry(at(ms), at(ms))
			c.startWait(id, 50) // The request is retried.
		}
		return c
	}
	c := begin(120)
	wantNoViolation(t, "waiting before the timeout", c.checkOverdue())
	wantNoViolation(t, "granted before the timeout", c.endWait(id, true, machine.OK))
	c = begin(120, 160)
	wantViolation(t, "still waiting after the timeout", c.checkOverdue())
	wantNoViolation(t, "granted in the first log entry after the timeout", c.endWait(id, true, machine.OK))
	c = begin(160, 161)
	wantViolation(t, "granted an entry after the timeout", c.endWait(id, true, machine.OK))
	c = begin(120, 150)
	wantNoViolation(t, "timed out on time", c.endWait(id, false, machine.WaitTimedOut))
	c = begin(120, 149)
	wantViolation(t, "timed out too early", c.endWait(id, false, machine.WaitTimedOut))
	c = begin(500, 501)
	wantNoViolation(t, "cancelled after the timeout", c.endWait(id, false, machine.ClaimCancelled))
	c = NewWaitChecker(nil)
	c.startWait(id, 0)
	c.beginEntry(at(1<<40), at(1<<40))
	wantNoViolation(t, "a lock request without a timeout keeps waiting", c.checkOverdue())
	wantViolation(t, "a lock request without a timeout times out", c.endWait(id, false, machine.WaitTimedOut))
}

func TestWaitCheckerLimitsGracePeriodOfTryLockOnCachedLock(t *testing.T) {
	id := claimNumber(1)
	after := func(reported bool, at sessions.Time) *WaitChecker {
		c := NewWaitChecker(nil)
		c.startWait(id, 100)
		c.allowGrace(id, &machine.Acquire{Items: []locks.Item{{Name: "a"}}, Try: true}, true, true)
		if reported {
			c.endGrace("a", true)
		}
		c.beginEntry(at, at)
		return c
	}
	c := after(false, sessions.Second)
	wantNoViolation(t, "waiting for the client", c.checkOverdue())
	wantViolation(t, "rejected without a report", c.endWait(id, false, machine.Held))
	c = after(true, sessions.Second)
	wantViolation(t, "waiting after a report", c.checkOverdue())
	wantNoViolation(t, "rejected after a report", c.endWait(id, false, machine.Held))
	c = after(false, locks.MaxGrace)
	wantViolation(t, "waiting beyond the limit", c.checkOverdue())
}

// TestWaitCheckerDetectsLateGrantOfCachedLockReportedInUse checks a grant that follows the report that a cached lock is in use, in
// entries that all have the same time. The grant is valid only in the entry of the report, and only if the grace period was still
// running.
func TestWaitCheckerDetectsLateGrantOfCachedLockReportedInUse(t *testing.T) {
	id := locks.ClaimID{Session: 1, Sequence: 1}
	reportAt := func(at sessions.Time) *WaitChecker {
		c := NewWaitChecker(nil)
		c.startWait(id, 100)
		c.allowGrace(id, &machine.Acquire{Items: []locks.Item{{Name: "a"}}, Try: true}, true, true)
		c.beginEntry(at, at)
		c.beginEntry(at, at)
		c.endGrace("a", true)
		return c
	}
	wantNoViolation(t, "granted in the entry of the report", reportAt(sessions.Second).endWait(id, true, machine.OK))
	wantViolation(t, "reported after the grace period", reportAt(locks.MaxGrace).endWait(id, true, machine.OK))
	c := reportAt(sessions.Second)
	c.beginEntry(sessions.Second, sessions.Second)
	c.endGrace("a", true)
	wantViolation(t, "granted in the next entry, after a second report", c.endWait(id, true, machine.OK))
}

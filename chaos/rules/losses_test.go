//go:build unix

package rules

import (
	"syscall"
	"time"
)

func outerLost(call string) func(*cell) {
	return func(c *cell) {
		inner := c.startRival("lock", "inner")
		inner.expectEver(working)
		worker := c.start(call, "nested", 0)
		c.awaitQueue("lock", "inner", 1)
		successor := c.startSuccessor(call, 1)
		successor.expect(working, c.depose(call), lockDelay+atOnce)
		inner.signal(syscall.SIGTERM)
		time.Sleep(atOnce)
		worker.forbid(working, time.Time{}, "the successor has the outer lock")
		if call == "lock" {
			worker.expectEver(ended + "lost")
		}
	}
}

// leaderHangs checks that begun work keeps its grant. A client that differs also warns.
func leaderHangs(c *cell) {
	worker := c.startHolder("lead", "hang")
	began := time.Now()
	successor := c.startSuccessor("lead", 1)
	time.Sleep(afterExpiry)
	if c.differs {
		worker.expect("(?i)event loop", began, time.Minute+ttl)
	}
	successor.forbid(working, time.Time{}, "the leader's work has not ended")
}

func errorOfHolder(c *cell) {
	worker := c.startHolder("lock", "steps")
	worker.expectOutcome("lost", c.depose("lock"), atOnce)
}

func errorOfWaiter(c *cell) {
	_, worker := c.startQueued("lock", "brief", 0)
	began := time.Now()
	c.conch("sessions", "end", c.showLock().Waiters[0].Session.String(), "--reason=test")
	worker.expectOutcome("error|not-granted", began, atOnce)
}

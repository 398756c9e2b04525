//go:build unix

package rules

import "time"

// childOutlives checks that the successor waits for a child process that needs 2 s to stop after its caller was cancelled.
func childOutlives(call string, cancel ending) func(*cell) {
	return func(c *cell) {
		worker := c.startHolder(call, "child")
		successor := c.startSuccessor("lock", 1)
		limit := lockDelay + atOnce
		if c.differs {
			limit = afterExpiry
		}
		next := successor.expect(working, cancel(c, worker), limit)
		worker.expectEver("^stopped$")
		worker.forbid(working, next.at, "the successor had started")
	}
}

func breakLock(c *cell, _ *process) time.Time { return c.depose("lock") }

// cancelAndExit ends the process as soon as its cancelled call has ended.
func cancelAndExit(_ *cell, p *process) time.Time {
	cancelled := p.tell("cancel")
	p.expect(ended, cancelled, 2*time.Second+atOnce)
	p.tell("return")
	return cancelled
}

// cancellationEndsFunction checks that the caller gets its error at once, and the successor the lock after the lock delay.
func cancellationEndsFunction(c *cell) {
	worker := c.startHolder("background", "steps")
	successor := c.startSuccessor("lock", 1)
	cancelled := worker.tell("cancel")
	worker.expectOutcome("error", cancelled, atOnce)
	next := successor.expect(working, cancelled, c.handOverLimit())
	if waited := next.at.Sub(cancelled); c.isDelayed && waited < lockDelay {
		c.Errorf("the successor started after %v, want it to wait for the lock delay of %v", waited, lockDelay)
	}
}

// exitAfterCancellation checks that an exit without work left does not wait for the lock delay, if the runtime shows that.
func exitAfterCancellation(c *cell) {
	worker := c.startHolder("background", "steps")
	successor := c.startSuccessor("lock", 1)
	successor.expect(working, cancelAndExit(c, worker), c.handOverLimit())
}

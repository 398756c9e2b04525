//go:build unix

package rules

import (
	"syscall"
	"time"

	"github.com/conch-lock/conch/sdk"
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

// leaderHangs checks that begun work without a health check keeps its grant. A client that differs also warns.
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

// hungLeaderIsReplaced checks that a health check ends the term of work that ignores its loss, and that the successor waits for the lock
// delay. The worker then logs that it is not a standby, unless its client differs.
func hungLeaderIsReplaced(c *cell) {
	const (
		// The first failed check can begin at once, and the checks of a blocked event loop fail only by their timeout.
		minCheckTime = (sdk.DefaultHealthFailures - 1) * sdk.DefaultHealthInterval
		maxCheckTime = sdk.DefaultHealthFailures * (sdk.DefaultHealthInterval + sdk.DefaultHealthTimeout)
	)
	rival, worker := c.startQueued("lead", "unhealthy", 0)
	successor := c.startSuccessor("lead", 2)
	hung := worker.expect(working, rival.signal(syscall.SIGTERM), atOnce)
	next := successor.expect(working, hung.at, maxCheckTime+lockDelay+atOnce)
	pause := next.at.Sub(hung.at)
	c.Logf("the next leader works after %.1f s", pause.Seconds())
	if earliest := minCheckTime + lockDelay - time.Second; pause < earliest {
		c.Errorf("the next leader works after %v, want at least %v for the checks and the lock delay", pause, earliest)
	}
	election, err := c.operator.ShowElection(c.Context(), name)
	must(c.T, err)
	if election.Last == nil || !election.Last.Unhealthy {
		c.Errorf("the hung leader's term ended as %+v, want an unhealthy resignation", election.Last)
	}
	if !c.differs {
		worker.expect("has not returned.*is not a standby", hung.at, pause+atOnce)
	}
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

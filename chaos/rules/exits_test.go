//go:build unix

package rules

import (
	"syscall"
	"time"
)

// An ending makes a worker give up its lock or its place, and returns the time before that.
type ending func(*cell, *process) time.Time

func send(signal syscall.Signal) ending {
	return func(_ *cell, p *process) time.Time { return p.signal(signal) }
}

func tell(text string) ending {
	return func(_ *cell, p *process) time.Time { return p.tell(text) }
}

func transfer(c *cell, _ *process) time.Time {
	election, err := c.operator.ShowElection(c.Context(), name)
	must(c.T, err)
	now := time.Now()
	c.conch("elections", "transfer", name, "--to", election.Candidates[0].Session.String())
	return now
}

// handOverLimit returns the time that a program's end may cost. The session of a client that differs has to expire.
func (c *cell) handOverLimit() time.Duration {
	switch {
	case c.differs:
		return afterExpiry
	case c.isDelayed:
		return lockDelay + atOnce
	}
	return atOnce
}

func endWhileHeld(call string, end ending) func(*cell) {
	return func(c *cell) {
		worker := c.startHolder(call, "steps")
		successor := c.startSuccessor(call, 1)
		next := successor.expect(working, end(c, worker), c.handOverLimit())
		worker.expectEver(exited)
		worker.forbid(working, next.at, "the successor had started")
	}
}

func endWhileQueued(call string, end ending) func(*cell) {
	return func(c *cell) {
		rival, worker := c.startQueued(call, "steps", 0)
		successor := c.startSuccessor(call, 2)
		end(c, worker)
		worker.expectEver(exited)
		successor.expect(working, rival.signal(syscall.SIGTERM), c.handOverLimit())
	}
}

func functionEnds(work string) func(*cell) {
	return func(c *cell) {
		rival, worker := c.startQueued("lock", work, 0)
		successor := c.startSuccessor("lock", 2)
		released := rival.signal(syscall.SIGTERM)
		worker.expectEver(working)
		successor.expect(working, released, c.handOverLimit())
	}
}

// guideHandsOver runs the leader of the client's guide, and logs the time until the next leader works.
func guideHandsOver(end ending, limit time.Duration) func(*cell) {
	return func(c *cell) {
		if c.client == golang {
			c.workerEnv = append(c.workerEnv, "DATABASE_URL="+c.startOutbox())
		}
		leader := startProcess(c.T, c.tools.guideCommand(c.T, c.client), c.workerEnv, c.client == command)
		leader.expectEver(working)
		successor := c.startSuccessor("lead", 1)
		began := end(c, leader)
		next := successor.expectEver(working)
		pause := next.at.Sub(began)
		c.Logf("the next leader works after %.1f s", pause.Seconds())
		if pause > limit {
			c.Errorf("the next leader works after %v, want at most %v", pause, limit)
		}
		time.Sleep(time.Second)
		leader.forbid(working, next.at, "the successor had started")
	}
}

//go:build unix

package rules

import (
	"syscall"
	"time"
)

// The default times of the clients.
const (
	ttl            = 10 * time.Second
	safeTime       = ttl * 9 / 10
	lockDelay      = 5500 * time.Millisecond
	silenceTimeout = 5 * time.Second
)

const (
	// atOnce allows for the load of the other cells, and is well below the lock delay.
	atOnce      = 3 * time.Second
	afterExpiry = ttl + lockDelay + atOnce
	// startTime allows for the start of a runtime or a node.
	startTime = 5 * time.Second
	// retryTime covers the longest pause between two campaigns.
	retryTime = 15*time.Second + startTime
	// longOutage costs every client its session.
	longOutage = 15 * time.Second
)

func firstCallInOutage(c *cell) {
	c.stopNode()
	worker := c.start("lock", "brief", 0)
	began := time.Now()
	end := worker.expectOutcome("error", began, silenceTimeout+startTime)
	if waited := end.at.Sub(began); waited < silenceTimeout-time.Second {
		c.Errorf("the call failed after %v, want it to wait for %v", waited, silenceTimeout)
	}
}

func laterCallInOutage(c *cell) {
	worker := c.start("lock", "brief", 0)
	worker.expectEver(ended + "done")
	c.stopNode()
	worker.expectOutcome("error|not-granted", worker.tell("again"), 2*time.Second+silenceTimeout+atOnce)
}

// awaitFirstContact waits until an outage no longer meets a queued worker's first call. The request of conch lock can be in the queue
// while its check for an election is unanswered, and the command reports its wait only after both.
func (c *cell) awaitFirstContact(worker *process) {
	if c.client == command {
		worker.expectEver("^conch.*waiting")
	}
}

func queuedInOutage(waitSeconds int) func(*cell) {
	return func(c *cell) {
		rival, worker := c.startQueued("lock", "brief", waitSeconds)
		c.awaitFirstContact(worker)
		c.stopNode()
		time.Sleep(longOutage)
		c.restartNode()
		time.Sleep(startTime) // A release before the worker has reconnected would grant the lock to its former session.
		worker.forbid(ended+"|"+working, time.Time{}, "the rival still holds the lock")
		worker.expect(working, rival.signal(syscall.SIGTERM), atOnce)
	}
}

func timeoutEndsInOutage(c *cell) {
	const timeout = 20 * time.Second
	_, worker := c.startQueued("lock", "brief", int(timeout.Seconds()))
	queued := time.Now()
	c.awaitFirstContact(worker)
	c.stopNode()
	end := worker.expectOutcome("error|not-granted", queued, timeout+silenceTimeout+atOnce)
	if waited := end.at.Sub(queued); waited < timeout-atOnce {
		c.Errorf("the wait ended after %v, want %v", waited, timeout)
	}
}

func candidateStartsInOutage(c *cell) {
	c.stopNode()
	worker := c.start("lead", "steps", 0)
	time.Sleep(longOutage)
	worker.expect(working, c.restartNode(), retryTime)
}

func standbyInOutage(c *cell) {
	rival, worker := c.startQueued("lead", "steps", 0)
	began := c.stopNode()
	worker.expect(c.warning("cluster|node|unavailable"), began, longOutage+atOnce)
	time.Sleep(longOutage - time.Since(began))
	c.restartNode()
	worker.expect(working, rival.signal(syscall.SIGTERM), retryTime)
}

func holderInShortOutage(c *cell) {
	worker := c.startHolder("lock", "steps")
	c.pauseNode(4300 * time.Millisecond)
	time.Sleep(ttl)
	worker.expect(working, time.Now(), atOnce)
	worker.forbid(ended, time.Time{}, "the outage was shorter than half the TTL")
}

func holderInLongOutage(c *cell) {
	worker := c.startHolder("lock", "steps")
	began := c.stopNode()
	worker.expectOutcome("lost", began, safeTime+silenceTimeout+atOnce)
	worker.forbid(working, began.Add(ttl), "the TTL was over")
}

// nextLeaderAfterOutage needs the old leader's confirmation, because its session does not expire while the cluster is down.
func nextLeaderAfterOutage(c *cell) {
	c.startHolder("lead", "steps")
	successor := c.startSuccessor("lead", 1)
	c.stopNode()
	time.Sleep(30 * time.Second)
	successor.expect(working, c.restartNode(), startTime+atOnce)
}

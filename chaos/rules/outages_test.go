//go:build unix

package rules

import (
	"os"
	"path/filepath"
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

// outage is the outcome of a call that has failed because the cluster is unreachable.
const outage = "error.*(?i:unavailable|no (node|endpoint|response)|without a response)"

func firstCallInOutage(c *cell) {
	c.stopNode()
	worker := c.start("lock", "brief", 0)
	began := time.Now()
	end := worker.expectOutcome(outage, began, silenceTimeout+startTime)
	if waited := end.at.Sub(began); waited < silenceTimeout-time.Second {
		c.Errorf("the call failed after %v, want it to wait for %v", waited, silenceTimeout)
	}
}

func laterCallInOutage(c *cell) {
	worker := c.start("lock", "brief", 0)
	worker.expectEver(ended + "done")
	c.stopNode()
	worker.expectOutcome(outage, worker.tell("again"), 2*time.Second+silenceTimeout+atOnce)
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
	end := worker.expectOutcome(outage, queued, timeout+silenceTimeout+atOnce)
	if waited := end.at.Sub(queued); waited < timeout-atOnce {
		c.Errorf("the wait ended after %v, want %v", waited, timeout)
	}
}

// timeoutEndsWhileNodeHangs lets the timeout expire while the client still has its connection and its session.
func timeoutEndsWhileNodeHangs(c *cell) {
	const timeout, notice = 20 * time.Second, 3 * time.Second
	_, worker := c.startQueued("lock", "brief", int(timeout.Seconds()))
	queued := time.Now()
	time.Sleep(timeout - notice)
	must(c.T, c.node.Signal(syscall.SIGSTOP))
	limit := timeout + silenceTimeout + atOnce
	if c.client == command { // The command tries to withdraw its request before it exits.
		limit += atOnce
	}
	worker.expectOutcome(outage, queued, limit)
}

// timeoutEndsAfterOutage checks that an outage that is over does not change the answer, although it has stopped the cluster's clock.
func timeoutEndsAfterOutage(c *cell) {
	const timeout = 30 * time.Second
	_, worker := c.startQueued("lock", "brief", int(timeout.Seconds()))
	queued := time.Now()
	c.awaitFirstContact(worker)
	c.pauseNode(4 * time.Second)
	worker.expectOutcome("not-granted", queued, timeout+silenceTimeout+atOnce)
}

func recreate(c *cell)       { must(c.T, os.RemoveAll(c.node.Data)) }
func recoverMembers(c *cell) { c.conch("members", "recover", "--data-dir", c.node.Data) }

// queuedInReplacedCluster checks that a waiter queues again in a cluster that does not know its session. The cluster is back before the
// waiter's own deadline.
func queuedInReplacedCluster(call string, replace func(*cell)) func(*cell) {
	return func(c *cell) {
		c.rivalTTL = ttl // A recovered cluster waits for the holders that it has known.
		rival, worker := c.startQueued(call, "steps", 0)
		c.awaitFirstContact(worker)
		c.stopNode()
		rival.signal(syscall.SIGKILL)
		replace(c)
		worker.expect(working, c.restartNode(), afterExpiry+retryTime)
		worker.forbid(ended, time.Time{}, "no operator has ended the session")
	}
}

// jobEndsInOutage checks that a job that has succeeded under its lock is repeated by neither its caller nor another.
func jobEndsInOutage(c *cell) {
	gate := filepath.Join(c.dir, "gate")
	c.workerEnv = append(c.workerEnv, "GATE="+gate)
	worker := c.startHolder("once", "gated")
	rival := c.startSuccessor("once", 1)
	stopped := c.stopNode()
	must(c.T, os.WriteFile(gate, nil, 0o600))
	time.Sleep(longOutage)
	restarted := c.restartNode()
	worker.expectOutcome("done", restarted, startTime+atOnce)
	rival.expectOutcome("done", restarted, startTime+2*atOnce)
	worker.forbid(working, stopped, "the job had succeeded")
	rival.forbid(working, time.Time{}, "the job had succeeded")
	c.conch("jobs", "ls", "--check", name)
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

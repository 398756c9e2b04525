//go:build unix

package rules

import (
	"fmt"
	"syscall"
	"time"
)

// takeTimeout is how long the first grant of a call waits for a blocked event loop.
const takeTimeout = 15 * time.Second

// startBlockedAtGrant starts a worker and its successor, and grants the worker's request while its event loop is blocked for the given
// time. It returns the time before the grant.
func (c *cell) startBlockedAtGrant(call string, length time.Duration) (worker, successor *process, granted time.Time) {
	c.workerEnv = append(c.workerEnv, fmt.Sprint("BLOCK_SECONDS=", length.Seconds()))
	rival, worker := c.startQueued(call, "steps", 0)
	successor = c.startSuccessor(call, 2)
	return worker, successor, grantWhileBlocked(worker, rival)
}

func grantWhileBlocked(worker, holder *process) time.Time {
	worker.expect("^hanging$", worker.signal(syscall.SIGUSR2), atOnce)
	return holder.signal(syscall.SIGTERM)
}

// waiterBlocksForTTL checks that a grant is renewed before it is taken, so that the work neither misses nor loses it.
func waiterBlocksForTTL(call string) func(*cell) {
	return func(c *cell) {
		const length = ttl + 2*time.Second
		worker, successor, granted := c.startBlockedAtGrant(call, length)
		worker.expect(working, granted, length+atOnce)
		time.Sleep(ttl)
		worker.expect(working, time.Now(), atOnce)
		worker.forbid(ended+"|(?i)lost", time.Time{}, "the cluster is healthy")
		successor.forbid(working, time.Time{}, "the worker has the lock")
	}
}

// waiterHangs checks that an untaken grant passes on, and that the call then queues again, and allows twice the time.
func waiterHangs(call string) func(*cell) {
	return func(c *cell) {
		const length = takeTimeout + 2*atOnce
		worker, successor, granted := c.startBlockedAtGrant(call, length)
		next := successor.expect(working, granted, takeTimeout+atOnce)
		if waited := next.at.Sub(granted); waited < takeTimeout {
			c.Errorf("the grant passed on after %v, want %v", waited, takeTimeout)
		}
		c.awaitQueue(call, name, 1)
		if queued := time.Since(granted); queued < length-time.Second {
			c.Errorf("the call queued again after %v, want that only when the program wakes up after %v", queued, length)
		}
		worker.forbid(working, time.Time{}, "the successor has the lock")
		last := c.startSuccessor(call, 2)
		worker.expect(working, grantWhileBlocked(worker, successor), length+atOnce)
		last.forbid(working, time.Time{}, "the second grant waits twice as long")
	}
}

package sim

import (
	"time"

	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

var (
	waiterKilled  = coverage.Register("client killed while it waited")
	holderKilled  = coverage.Register("client killed while it held a lock")
	deathReported = coverage.Register("session ended by the report of its death")
	streamDropped = coverage.Register("stream of a waiter dropped")
)

// maybeInterruptClaim sometimes kills the client a while after it has made a claim, or drops its stream.
func (c *client) maybeInterruptClaim(q sessions.Sequence) {
	if c.w.degraded != nil || !c.withProbability(0.2) {
		return
	}
	c.afterLocal(randomDuration(c.rng, time.Millisecond, time.Second), func() {
		switch {
		case c.w.healed != 0:
		case c.waiting == q && c.withProbability(0.75):
			c.dropStream()
		case c.waiting == q:
			c.w.cover(waiterKilled)
			c.kill()
		case c.held != nil && c.held.claim == q && c.withProbability(0.1):
			c.w.cover(holderKilled)
			c.kill()
		}
	})
}

// closeStreamPromptly closes the client's stream as a process or a proxy does when it exits: the node notices at once.
func (c *client) closeStreamPromptly() {
	if c.stream != nil {
		c.stream.closeAfter(0)
	}
	c.disconnect()
}

// dropStream breaks the stream of a live client. The client reconnects to any node after a while, or for its next keep-alive.
func (c *client) dropStream() {
	c.w.logf("client %d loses its stream", c.id)
	c.w.cover(streamDropped)
	c.closeStreamPromptly()
	c.switchNode()
	c.afterLocal(randomDuration(c.rng, 0, 500*time.Millisecond), func() { c.ensureStream() })
}

// kill ends the client's process with all its work, and starts a new process. A supervisor sometimes reports the death.
func (c *client) kill() {
	c.w.logf("client %d is killed with session %d", c.id, c.session)
	c.held, c.stopping = nil, nil
	c.closeStreamPromptly()
	if c.withProbability(0.5) {
		c.submitCommand(&machine.EndSession{Session: c.session, Why: locks.Closed, DeadNonce: c.nonce}, ignoreReply)
	}
	c.restartSession()
}

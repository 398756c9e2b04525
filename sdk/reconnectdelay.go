package sdk

import (
	"math/rand/v2"
	"time"

	"github.com/conch-lock/conch/api"
)

// maxReconnectSpread limits the delay that a node can ask for, so that holders and watches still learn of a change within 10 s.
const maxReconnectSpread = 2500 * time.Millisecond

// waitToReconnect waits before the failed connection l is replaced, so that the clients of a busy node do not all reconnect at
// once. A release ends the wait, because other clients may be waiting for the lock, and the process may be about to exit.
func (c *connector) waitToReconnect(l *conn) {
	c.mu.Lock()
	select {
	case <-c.releaseQueued: // The signal is from an earlier outage.
	default:
	}
	delay := c.reconnectDelayLocked(l)
	c.reconnectAt = c.cfg.Now() + delay
	c.mu.Unlock()
	if delay == 0 {
		return
	}
	timer := time.NewTimer(delay)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-c.releaseQueued:
	case <-c.ctx.Done():
	}
}

// reconnectDelayLocked returns a random part of the spread that l's node has asked for, as far as the sessions can afford it.
func (c *connector) reconnectDelayLocked(l *conn) time.Duration {
	for _, ca := range c.calls.pending {
		if releasesSomething(ca.req) {
			return 0
		}
	}
	// The time that it took to detect a silent node counts towards the limit.
	now := c.cfg.Now()
	spread := min(l.reconnectSpread, maxReconnectSpread, l.quorum.confirmedAt+quorumInterval+maxReconnectSpread-now)
	spread = min(spread, c.listener.reconnectSlackLocked(now))
	if spread <= 0 {
		return 0
	}
	return rand.N(spread)
}

// releasesSomething reports whether a request gives up a grant, a claim or a session.
func releasesSomething(r *api.Request) bool {
	switch r.GetOp().(type) {
	case *api.Request_Release, *api.Request_ReleaseHandle, *api.Request_Resign, *api.Request_CancelClaim, *api.Request_CloseSession:
		return true
	}
	return false
}

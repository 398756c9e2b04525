package sim

import (
	"fmt"
	"time"

	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// A session with 100,000 locks ends in pieces of up to 250. Here every count is a hundredth of that, and a change takes a
// hundred times the usual 10 µs.
const (
	largeSessionLocks    = 100_000 / 100
	largeSessionTogether = 10_000 / 100 // machine.Limits.Together
	largeSessionPiece    = 250 / 100    // machine.Limits.Piece
	changeTakes          = 100 * 10 * time.Microsecond
)

// largeSession is a session that holds many locks, and does nothing else.
type largeSession struct {
	holder  *client
	session sessions.ID
	term    uint64
	lives   sessionCounts // of all clients, when the session ended
}

// acquireLocks makes the client acquire all the session's locks.
func (h *largeSession) acquireLocks(c *client) {
	if h.holder != nil {
		return // it did in an earlier session
	}
	h.holder, h.session = c, c.session
	for i := range largeSessionLocks {
		c.sendClaimOnce(locks.Item{Name: locks.Name(fmt.Sprint("hoard-", i))}, 0)
	}
}

// endSession ends the session.
func (h *largeSession) endSession(w *world, leader *node) {
	if h.holder == nil || w.witness.machine.Locks().HeldBy(h.session) != largeSessionLocks {
		w.fail(Harness, "session %d does not hold %d locks", h.session, largeSessionLocks)
		return
	}
	w.cover(largeSessionEnded)
	h.holder.closeSession()
	h.term = leader.term
	h.lives = sessionCountsOf(w)
}

// checkCleanup checks that all the session's locks are free, and that the cleanup cost neither the leader its leadership nor another
// client its session.
func (h *largeSession) checkCleanup(w *world) error {
	if left := w.witness.machine.Locks().HeldBy(h.session); left > 0 {
		return fmt.Errorf("%d locks of session %d are still held", left, h.session)
	}
	if l := w.currentLeader(); l == nil || l.term != h.term {
		return fmt.Errorf("the cell elected another leader while session %d ended", h.session)
	}
	return h.lives.checkUnchanged(w)
}

// applyDuration returns how long a node takes to apply changes once the large session ends. In other runs, changes take no time.
func (a *degradedRun) applyDuration(changes int) time.Duration {
	if a == nil || a.kind != largeSessionEnds || a.node == nil {
		return 0
	}
	return time.Duration(changes) * changeTakes
}

package sim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
)

// recoveryTimeout is how long after the faults heal every client must have acquired a lock. A client may still be paused for 8 s,
// and six clients may hold the same lock for 5 s each.
const recoveryTimeout = time.Minute

// healFaults ends all faults.
func (w *world) healFaults() {
	w.logf("everything heals")
	w.healed = w.now
	w.witness.stable = w.now
	w.witness.requiredRevision = w.witness.machine.Store().Revision()
	clear(w.net.cut)
	w.net.resetFaults()
	for _, c := range w.clients {
		clear(c.cut)
		c.grantCount = 0
	}
	for _, n := range w.nodes {
		n.disarmCrash()
		n.makeRoom()
		n.off = false
		n.resetLatency()
		n.resume()
		if n.up && n.version != currentVersion && !n.retired {
			n.upgrade(0)
		}
		n.start()
	}
	w.probe = newProbe(w)
	w.watchLevel()
}

// pendingRecovery describes what a healed cell still has to do, or returns "" if the cell has fully recovered.
func (w *world) pendingRecovery() string {
	leader := w.currentLeader()
	if leader == nil {
		return "no node leads"
	}
	if w.probe.wrote == 0 {
		return "no write was answered"
	}
	for _, c := range w.clients {
		if c.grantCount == 0 && !c.idle {
			return fmt.Sprintf("client %d got no lock: session %d, waits for claim %d, unanswered %v",
				c.id, c.session, c.waiting, slices.Sorted(maps.Keys(c.open)))
		}
		if owed := c.watcher.missingEvent(); owed != "" {
			return owed
		}
	}
	for _, n := range w.knownVoters() {
		if n.refused || n.retired {
			continue
		}
		if index, _ := n.cell.Applied(); index+50 < w.witness.index {
			return fmt.Sprintf("node %v is at entry %d, %d is applied elsewhere", n.id, index, w.witness.index)
		}
	}
	if index, _ := leader.cell.Applied(); index < w.witness.index {
		return fmt.Sprintf("the leader is at entry %d, %d is applied elsewhere", index, w.witness.index)
	}
	if seen, has := w.witness.realTime.newest, leader.cell.Machine().Store().Revision(); has < seen {
		return fmt.Sprintf("the leader is at revision %d, a client has seen revision %d", has, seen)
	}
	if l := w.witness.machine.Level(); l < machine.Newest {
		return fmt.Sprintf("the cell is at level %d", l)
	}
	return w.orphanedSession(w.healed)
}

// orphanedSession describes a session that is still open although its client abandoned it before the given time, or returns "".
func (w *world) orphanedSession(before time.Duration) string {
	for id, s := range w.witness.lifetimes.sessions {
		if s.client.session != id && w.witness.machine.Sessions().Get(id) != nil && s.heard < before {
			return fmt.Sprintf("session %d, which client %d left, is still there", id, s.client.id)
		}
	}
	return ""
}

// checkFinalState checks the end of a run: the cell makes progress, the replicas are identical, and the backup restores.
func (w *world) checkFinalState() {
	if w.failed != nil {
		return
	}
	if debt := w.pendingRecovery(); debt != "" {
		w.fail(Progress, "%v after everything healed: %s", recoveryTimeout, debt)
		return
	}
	w.check(Invariants, w.witness.machine.Check())
	w.compareReplicas()
	w.check(FreshRestore, w.backup.checkRestore(w))
}

// compareReplicas waits until all running voters have applied the same entry, and compares their full states.
func (w *world) compareReplicas() {
	lags := func(n *node) bool {
		index, _ := n.cell.Applied()
		return n.up && index != w.witness.index
	}
	for end := w.now + recoveryTimeout; slices.ContainsFunc(w.knownVoters(), lags); {
		if w.failed != nil {
			return
		}
		if w.now > end {
			w.fail(Progress, "%v after that there was no moment at which all nodes had applied the same", recoveryTimeout)
			return
		}
		w.runUntil(w.now + time.Millisecond)
	}
	sum := w.witness.machine.Store().Hash()
	for _, n := range w.knownVoters() {
		if n.up && n.cell.Machine().Store().Hash() != sum {
			w.fail(Equal, "node %v has another state at entry %d in the end", n.id, w.witness.index)
		}
	}
}

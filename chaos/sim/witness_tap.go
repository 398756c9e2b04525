package sim

import (
	"hash/crc64"
	"io"
	"time"

	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
)

// observedCell wraps a node's cell, and reports its activity to the witness.
type observedCell struct {
	*cell.Cell
	n *node
}

// Apply implements raftnode.Machine.
func (t observedCell) Apply(entries []raftnode.Entry) error {
	n := t.n
	if !n.up {
		return nil // it crashed earlier in this turn
	}
	leads := n.isLeader()
	if n.crashIfArmed(beforeApply) {
		n.w.cover(crashedBeforeApply)
		if leads {
			n.w.cover(leaderCrashedBeforeApply)
		}
		return nil
	}
	for _, e := range entries {
		if len(e.Data) > 0 {
			if err := n.checkLevelSupported(machine.Level(e.Data[0]), e.Index); err != nil {
				return err
			}
		}
	}
	if last := entries[len(entries)-1]; last.Index > n.w.witness.index && n.w.witness.durability.isDue(n, last) {
		n.w.check(Durable, n.w.witness.durability.checkQuorumHas(n.w, last))
	}
	for _, e := range entries {
		n.w.witness.observeEntry(n, e)
		if len(e.Data) > 0 && e.Term == n.term && n.unappliedProposals > 0 {
			n.unappliedProposals--
		}
	}
	if a := n.w.degraded; a != nil && a.kind == noisyTenantRuns {
		for _, e := range entries {
			a.tenant.chargeApplyTime(n, e.Data)
		}
	}
	n.batchStart = entries[0].Index
	if err := t.Cell.Apply(entries); err != nil {
		return err
	}
	n.w.witness.compareState(n)
	if n.crashIfArmed(afterApply) {
		n.w.cover(crashedAfterApply)
	}
	return nil
}

// Lead implements raftnode.Machine.
func (t observedCell) Lead(term uint64) {
	if !t.n.up {
		return
	}
	t.n.w.logf("node %v leads in term %d", t.n.id, term)
	t.n.term, t.n.unappliedProposals = term, 0
	t.n.w.witness.checkNewLeader(t.n, term)
	t.Cell.Lead(term)
}

// StepDown implements raftnode.Machine.
func (t observedCell) StepDown(leader raftnode.NodeID) {
	if t.Cell.Leading() && t.n.unappliedProposals > 0 {
		t.n.w.cover(timeOfLostTerm)
	}
	t.Cell.StepDown(leader)
}

// Propose implements raftnode.Machine.
func (t observedCell) Propose(now time.Duration, most int) (payloads [][]byte, again time.Duration) {
	payloads, again = t.Cell.Propose(now, most)
	t.n.unappliedProposals += len(payloads)
	return payloads, again
}

// ProposalDropped implements raftnode.Machine.
func (t observedCell) ProposalDropped(payload []byte) {
	t.n.w.cover(proposalDropped)
	if full := t.n.replica.Status().Full; full > t.n.dropped {
		t.n.dropped = full
		t.n.w.cover(uncommittedFull)
	}
	t.n.unappliedProposals--
	t.Cell.ProposalDropped(payload)
}

// Snapshot implements raftnode.Machine.
func (t observedCell) Snapshot() raftnode.SnapshotSource {
	index, _ := t.Cell.Applied()
	return &observedSnapshot{SnapshotSource: t.Cell.Snapshot(), n: t.n, index: index, run: t.n.run}
}

// Restore implements raftnode.Machine.
func (t observedCell) Restore(r io.Reader, index, term uint64) error {
	if err := t.Cell.Restore(r, index, term); err != nil {
		return err
	}
	if err := t.n.checkLevelSupported(t.Cell.Machine().Level(), index); err != nil {
		return err
	}
	t.n.quorums = nil // the changes of members before the snapshot are unknown here
	t.n.w.witness.checkRestoredState(t.n, index)
	return nil
}

// observedSnapshot is a snapshot that is being written to a file. Snapshots at the same index must be identical on all nodes.
type observedSnapshot struct {
	raftnode.SnapshotSource
	n     *node
	index uint64
	run   int
	sum   uint64
}

// Next implements raftnode.SnapshotSource.
func (s *observedSnapshot) Next(buf []byte) ([]byte, bool) {
	if s.n.crashIfArmed(inSnapshot) {
		s.n.w.cover(crashedInSnapshot)
	}
	piece, done := s.SnapshotSource.Next(buf)
	s.sum = crc64.Update(s.sum, crc, piece)
	if done && s.n.run == s.run {
		s.n.w.cover(snapshotTaken)
		if at, _ := s.n.cell.Applied(); at > s.index {
			s.n.w.cover(snapshotWithImages)
		}
		s.n.w.check(Snapshots, s.n.w.witness.snapshots.checkSnapshot(s.n.id, s.index, s.sum))
	}
	return piece, done
}

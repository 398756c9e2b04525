package peers

import (
	"fmt"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/memorybudget"
)

// This file handles the cases in which stopping a cell's growth is not enough.

// significantBytes is the size from which a change of the state affects the decisions about memory.
const significantBytes = 1 << 20

// finishCompaction frees the values of a large delete that was followed by a compaction. It returns how many bytes of history
// the next write would free. Only the leader calls it.
//
// A compaction keeps the events of its own revision, and a cell that rejects writes gets no later revision. Deleting keys and
// compacting would thus free nothing. So the leader lets writes resume, and compacts once more after the first write.
func (m *memoryMonitor) finishCompaction() (reclaimable uint64) {
	s := m.machine().Store()
	if m.keptRevision != s.Compacted() {
		m.keptRevision = 0
	}
	switch {
	case s.Revision() == s.Compacted() && m.lowMemoryNode(0) != "":
		history := s.Shares().History
		if history < significantBytes {
			m.keptRevision = 0
			return 0
		}
		m.keptRevision = s.Revision()
		if !m.machine().Compacting() { // only the events of keptRevision are left
			return uint64(history)
		}
	case m.keptRevision != 0 && s.Revision() > m.keptRevision:
		m.cell.Submit(m.now(), &machine.Compact{Revision: m.keptRevision + 1}, func(machine.Reply, error) {})
		m.keptRevision = 0 // if the proposal fails, another compaction by the operator has the same effect
	}
	return 0
}

// largePutBytes is the total size of values from which the puts of a transaction count as large.
const largePutBytes = 16 << 10

// checkTxn rejects a transaction for which a member lacks the memory, before it is proposed:
//
//   - A put that keeps its value is tiny, but adds the value to the history twice.
//   - A large put takes memory in the log until the next snapshot, even if the state machine rejects it.
func (m *memoryMonitor) checkTxn(t *machine.Txn) *api.Error {
	sent, kept := valueBytes(m.machine().Store(), &t.Txn)
	copies := kept > store.MaxValue // more than an ordinary put
	large := sent >= largePutBytes && m.machine().LowMemoryNode() != "" && len(t.Renewals) == 0 && len(t.Unlocks) == 0
	if !copies && !large {
		return nil
	}
	for _, member := range m.group.Status().Members {
		switch u := m.memoryOf(member.ID); {
		case copies && !u.Fits(2*kept):
			return rejectTxn(t, fmt.Sprintf("the transaction rewrites %d MiB of existing values, for which node %s lacks the memory: "+
				"write one key at a time, or give the nodes more memory", kept>>20, member.Name))
		case large && u.stopGrowth && (t.Session == 0 || u.Pressure() >= memorybudget.Critical):
			return rejectTxn(t, m.explainShortage(member.Name))
		}
	}
	return nil
}

// rejectTxn returns the error for a transaction that is not proposed. A session's transaction may be a retry of one that is
// already in the log, so only the state machine may reject it for good.
func rejectTxn(t *machine.Txn, message string) *api.Error {
	if t.Session != 0 {
		return apierror.Overloaded("%s", message)
	}
	return apierror.New(api.Code_NO_SPACE, "%s", message)
}

// valueBytes returns the size of the values that a transaction puts, and of the existing values that the puts of one of its
// branches keep.
func valueBytes(s *store.Store, txn *store.Txn) (sent, kept uint64) {
	for _, ops := range [...][]store.Op{txn.Success, txn.Failure} {
		var branchKept uint64
		for _, op := range ops {
			switch {
			case op.Txn != nil:
				nestedSent, nestedKept := valueBytes(s, op.Txn)
				sent, branchKept = sent+nestedSent, branchKept+nestedKept
			case op.Put != nil && op.Put.KeepValue:
				r, _ := s.Get(store.Keys, op.Put.Key)
				branchKept += uint64(len(r.Value))
			case op.Put != nil:
				sent += uint64(len(op.Put.Value))
			}
		}
		kept = max(kept, branchKept)
	}
	return sent, kept
}

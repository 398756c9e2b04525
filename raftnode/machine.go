package raftnode

import (
	"fmt"
	"io"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// Entry is one committed entry of the log.
type Entry struct {
	// Index is the entry's place in the log, starting at 1, without gaps.
	Index uint64
	// Term is the leader's term under which the entry was proposed.
	Term uint64
	// Data is the payload as proposed; nil for an entry of raft's own (a new leader's first entry, a change of members).
	// It is shared with the log: it must not be modified.
	Data []byte
}

// Machine is the replicated state machine of one group.
//
// The replica makes every call, one after the other, each seeing what the one before did, so a Machine needs no lock for
// them. A Machine must be deterministic: its state is a function of the entries applied and of nothing else.
type Machine interface {
	// Apply applies committed entries, in order and without gaps: the first follows Applied.
	// There is one call for all entries that became available together. It includes raft's own entries (Data nil), which
	// change nothing but Applied. Entries must not be kept beyond the call unless copied; their Data may be.
	// A committed entry cannot be refused. An error, such as for an entry of a newer program, stops the replica, which
	// applies the entry again after the next start. A panic ends the process, or only the replica if its group has stays.
	Apply(entries []Entry) error

	// Applied returns the index and term of the last entry applied or restored; zeros for a new machine.
	Applied() (index, term uint64)

	// Lead tells the machine that this replica leads in the given term. Everything committed before is applied by then. The
	// replica now calls Propose for payloads.
	Lead(term uint64)

	// Unlead tells the machine that this replica does not lead, and which leader it knows; 0: none. It is called whenever
	// that changes, and before entries are applied that another leader committed. The outcome of a proposal made while
	// leading is unknown from then on, unless it has been applied.
	Unlead(leader NodeID)

	// Propose returns the payloads to put in the log, each of 1 to maxBytes bytes; nil for none. The replica calls it once a
	// turn while it leads, with the time of the turn, and owns the payloads afterwards. There is a turn at the time `again`,
	// or earlier; 0: whenever something happens.
	Propose(now time.Duration, maxBytes int) (payloads [][]byte, again time.Duration)

	// Eager reports whether clients of that node wait for commits, so that the leader must report them there at once. Other
	// nodes learn of a commit with the next round, or after Tuning.CommitDelay: a message of its own costs a turn on both
	// sides.
	Eager(node NodeID) bool

	// ProposalDropped returns a payload that did not enter the log and never will.
	ProposalDropped(payload []byte)

	// Receive handles an application message that another node sent with Group.Send. Messages may be lost, duplicated or
	// late.
	Receive(from NodeID, payload []byte)

	// Snapshot returns the current state, at Applied. The replica reads it piece by piece while it continues to apply
	// entries, so the source must keep the state as it was. At most one source is open at a time.
	Snapshot() SnapshotSource

	// Restore replaces the whole state with the content of a snapshot taken at the given index and term, which Applied
	// returns afterwards. Empty content is the state of a new machine, with which every group begins at index 1. r verifies
	// the content: Restore must return its errors, and the replica then stops.
	Restore(r io.Reader, index, term uint64) error
}

// SnapshotSource reads a pinned state in pieces.
type SnapshotSource interface {
	// Next returns the next piece, of some 64 KiB at most, and whether it was the last. buf may be used for it; the piece
	// is valid until the following call. The pieces, put together, must be the same on every replica at that index.
	Next(buf []byte) (chunk []byte, done bool)
	// Close releases the state. It is called exactly once: after the last piece, or earlier if the snapshot is abandoned.
	Close()
}

// applied is the state of the group as far as this replica has applied the log.
type applied struct {
	machine     Machine
	members     membership
	index, term uint64  // of the last entry
	batch       []Entry // reused
}

// apply passes committed entries, at least one, to the machine. It returns their size.
func (a *applied) apply(entries []*raftpb.Entry) (size int64, err error) {
	a.batch = a.batch[:0]
	for _, e := range entries {
		out := Entry{Index: e.GetIndex(), Term: e.GetTerm()}
		if e.GetType() == raftpb.EntryNormal && len(e.GetData()) > 0 {
			out.Data = e.GetData()
		}
		a.batch = append(a.batch, out)
		size += int64(len(e.GetData())) + entryOverhead
	}
	if err := a.machine.Apply(a.batch); err != nil {
		return 0, fmt.Errorf("cannot apply committed log entries: %w", err)
	}
	clear(a.batch)
	last := entries[len(entries)-1]
	a.index, a.term = last.GetIndex(), last.GetTerm()
	return size, nil
}

package raftnode

import (
	"fmt"
	"io"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// Entry is one committed entry of the log.
type Entry struct {
	// Index is the entry's position in the log. Indexes start at 1 and have no gaps.
	Index uint64
	// Term is the leader's term under which the entry was proposed.
	Term uint64
	// Data is the payload as proposed; nil for an entry of raft's own (a new leader's first entry, a change of members).
	// It is shared with the log: it must not be modified.
	Data []byte
}

// Machine is the replicated state machine of one group.
//
// The replica calls all methods sequentially, so a Machine needs no lock for these calls. A Machine must be deterministic: its
// state depends only on the applied entries.
type Machine interface {
	// Apply applies committed entries, in order and without gaps: the first entry follows the index that Applied returns. One
	// call receives all entries that became available together, including Raft's internal entries (with nil Data), which only
	// advance Applied. The entries slice must not be retained after the call, but Data may be.
	//
	// A committed entry cannot be rejected. An error, for example for an entry from a newer release, stops the replica, which
	// applies the entry again after a restart. A panic ends the process, except in a managed group (see GroupConfig.Incarnation), where
	// it stops only the replica.
	Apply(entries []Entry) error

	// Applied returns the index and term of the last entry applied or restored; zeros for a new machine.
	Applied() (index, term uint64)

	// Lead tells the machine that this replica leads in the given term. Everything committed before is applied by then. The
	// replica now calls Propose for payloads.
	Lead(term uint64)

	// StepDown tells the state machine that this replica is not the leader, and names the current leader, or 0 if unknown. It is
	// called whenever the leader changes, and before any entries that another leader committed are applied. From then on, the
	// outcome of every proposal that has not been applied is unknown.
	StepDown(leader NodeID)

	// Propose returns the payloads to append to the log, each of 1 to maxBytes bytes, or nil. A leader calls Propose once per
	// turn with the current time, and takes ownership of the payloads. The next turn happens no later than again; 0 requests no
	// extra turn.
	Propose(now time.Duration, maxBytes int) (payloads [][]byte, again time.Duration)

	// Eager reports whether clients on the given node are waiting for commits, so that the leader must notify that node
	// immediately. Other nodes learn of a commit with the next append, or after Tuning.CommitDelay, because a separate message
	// costs a turn on both sides.
	Eager(node NodeID) bool

	// ProposalDropped hands a payload back to the state machine. The payload did not enter the log and never will.
	ProposalDropped(payload []byte)

	// Receive handles an application message that another node sent with Group.Send. Messages may be lost, duplicated or
	// late.
	Receive(from NodeID, payload []byte)

	// Snapshot returns a point-in-time view of the state at the Applied index. The replica reads the view in chunks while it
	// continues to apply entries, so the view must not change. At most one source is open at a time.
	Snapshot() SnapshotSource

	// Restore replaces the whole state with the content of a snapshot taken at the given index and term, which Applied returns
	// afterwards. Empty content means the initial state, with which every group starts at index 1. Reading r verifies checksums:
	// Restore must return any read error, and the replica then stops.
	Restore(r io.Reader, index, term uint64) error
}

// SnapshotSource reads a point-in-time view of the state in chunks.
type SnapshotSource interface {
	// Next returns the next chunk, of at most about 64 KiB, and whether it is the last. The chunk may use buf, and is valid
	// until the following call. The concatenated chunks must be the same on every replica at that index.
	Next(buf []byte) (chunk []byte, done bool)
	// Close releases the view. It is called exactly once: after the last chunk, or earlier if the snapshot is abandoned.
	Close()
}

// appliedState is the state machine and the membership as of the last applied entry.
type appliedState struct {
	machine     Machine
	members     membership
	index, term uint64  // identify the last applied entry
	batch       []Entry // a buffer that apply reuses
}

// apply passes one or more committed entries to the state machine, and returns their total size in bytes.
func (a *appliedState) apply(entries []*raftpb.Entry) (size int64, err error) {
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

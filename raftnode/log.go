package raftnode

import (
	"encoding/binary"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/conch-lock/conch/raftnode/wal"
)

// entryOverhead is the most that an entry takes on the wire beside its data. Limits of sizes count it.
const entryOverhead = 24

// raftLog is a replica's log and hard state. The entries since the last compaction are in memory, where raft reads them:
// raftLog implements raft.Storage. The last ones may still be on their way to the disk; raft knows which.
//
// Invariant: entries[i].Index == base+1+i. Entries are never modified, since raft and the peers' queues share them.
type raftLog struct {
	disk diskLog
	hard *raftpb.HardState // as raft last gave it; between turns, its term and vote are on disk

	snapshot *raftpb.Snapshot // newest one on disk, without its content; nil: none yet
	base     uint64           // index of the entry before the first
	baseTerm uint64
	entries  []*raftpb.Entry

	// lacking is set while the newest snapshot does not list the newest member: raft there would refuse it.
	lacking bool
	// wanted is set when raft asked for a snapshot and there was no suitable one.
	wanted bool
}

func (l *raftLog) last() uint64 { return l.base + uint64(len(l.entries)) }

// InitialState implements raft.Storage.
func (l *raftLog) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	conf := l.snapshot.GetMetadata().GetConfState()
	if conf == nil {
		conf = &raftpb.ConfState{}
	}
	return l.hard, conf, nil
}

// Entries implements raft.Storage.
func (l *raftLog) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	if lo <= l.base {
		return nil, raft.ErrCompacted
	}
	if hi > l.last()+1 || lo >= hi {
		return nil, raft.ErrUnavailable
	}
	all := l.entries[lo-l.base-1 : hi-l.base-1]
	n, size := 0, uint64(0)
	for n < len(all) {
		size += uint64(len(all[n].GetData())) + entryOverhead
		if n > 0 && size > maxSize {
			break
		}
		n++
	}
	return all[:n:n], nil
}

// Term implements raft.Storage.
func (l *raftLog) Term(i uint64) (uint64, error) {
	switch {
	case i < l.base:
		return 0, raft.ErrCompacted
	case i == l.base:
		return l.baseTerm, nil
	case i > l.last():
		return 0, raft.ErrUnavailable
	}
	return l.entries[i-l.base-1].GetTerm(), nil
}

// LastIndex implements raft.Storage.
func (l *raftLog) LastIndex() (uint64, error) { return l.last(), nil }

// FirstIndex implements raft.Storage.
func (l *raftLog) FirstIndex() (uint64, error) { return l.base + 1, nil }

// Snapshot implements raft.Storage.
func (l *raftLog) Snapshot() (*raftpb.Snapshot, error) {
	if l.snapshot == nil || l.lacking {
		l.wanted = true
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return l.snapshot, nil
}

// changesAfter reports whether an entry after index changes the members.
func (l *raftLog) changesAfter(index uint64) bool {
	return slices.ContainsFunc(l.entries[max(index, l.base)-l.base:], func(e *raftpb.Entry) bool { return e.GetType() != raftpb.EntryNormal })
}

// load fills the log in memory with the entries found on disk. It keeps those before the snapshot that was used, for
// followers that lag.
func (l *raftLog) load(found []wal.Entry, used snapshotFile, s *raftpb.Snapshot) {
	l.snapshot, l.base, l.baseTerm = s, used.index, used.term
	if len(found) == 0 || found[len(found)-1].Index < used.index {
		return
	}
	if found[0].Index <= used.index {
		// The first one is only needed for its term, which raft compares.
		l.base, l.baseTerm = found[0].Index, found[0].Term
		found = found[1:]
	}
	for _, e := range found {
		kind := raftpb.EntryType(e.Type)
		l.entries = append(l.entries, &raftpb.Entry{Index: new(e.Index), Term: new(e.Term), Type: &kind, Data: e.Data})
	}
}

// append adds entries; they may replace the end of the log.
func (l *raftLog) append(entries []*raftpb.Entry) {
	if len(entries) == 0 {
		return
	}
	keep := entries[0].GetIndex() - l.base - 1
	if keep < uint64(len(l.entries)) {
		// Messages being sent may still read the old end, so it must not be overwritten.
		l.entries = l.entries[:keep:keep]
	}
	l.entries = append(l.entries, entries...)
}

// install makes a received snapshot the beginning of the log and drops all entries.
func (l *raftLog) install(s *raftpb.Snapshot) {
	l.snapshot = s
	l.base, l.baseTerm = s.GetMetadata().GetIndex(), s.GetMetadata().GetTerm()
	l.entries = nil
}

// compact drops the entries up to and including index from memory.
func (l *raftLog) compact(index uint64) {
	if index <= l.base || index > l.last() {
		return
	}
	rest := l.entries[index-l.base:]
	l.baseTerm = l.entries[index-l.base-1].GetTerm()
	l.base = index
	// Copied, so that the old array and its entries can be freed.
	l.entries = append(make([]*raftpb.Entry, 0, len(rest)+64), rest...)
}

// setSnapshot makes s the newest snapshot, and notes whether it lists all members.
func (l *raftLog) setSnapshot(s *raftpb.Snapshot, now membership) {
	l.snapshot, l.wanted = s, false
	l.checkMembers(now)
}

// checkMembers notes whether the newest snapshot lists all current members.
func (l *raftLog) checkMembers(now membership) {
	l.lacking = false
	then := membership{conf: l.snapshot.GetMetadata().GetConfState()}
	for _, m := range now.names {
		l.lacking = l.lacking || !then.has(m.ID)
	}
}

// trailing returns the index up to which the log can be compacted if some entries before index stay: at most count
// entries, and at most that many bytes.
func (l *raftLog) trailing(index, count uint64, bytes int64) uint64 {
	for ; index > l.base && count > 0 && bytes > 0; count-- {
		bytes -= int64(len(l.entries[index-l.base-1].GetData())) + entryOverhead
		index--
	}
	return index
}

// The hard state on disk: a version byte, then term, vote and commit as 64-bit little-endian numbers.
const (
	hardStateVersion = 1
	hardStateBytes   = 1 + 3*8
)

// appendHardState appends the encoded state to b.
func appendHardState(b []byte, s *raftpb.HardState) []byte {
	b = append(b, hardStateVersion)
	b = binary.LittleEndian.AppendUint64(b, s.GetTerm())
	b = binary.LittleEndian.AppendUint64(b, s.GetVote())
	return binary.LittleEndian.AppendUint64(b, s.GetCommit())
}

// parseHardState is the inverse of appendHardState. No bytes are the empty state.
func parseHardState(b []byte) (*raftpb.HardState, error) {
	if len(b) == 0 {
		return newHardState(0, 0, 0), nil
	}
	if len(b) != hardStateBytes || b[0] != hardStateVersion {
		return nil, fmt.Errorf("raftnode: hard state has %d bytes and version %d, but this binary reads %d bytes and version %d: use the binary that wrote it, or a newer one",
			len(b), b[0], hardStateBytes, hardStateVersion)
	}
	return newHardState(
		binary.LittleEndian.Uint64(b[1:]),
		binary.LittleEndian.Uint64(b[9:]),
		binary.LittleEndian.Uint64(b[17:])), nil
}

func newHardState(term, vote, commit uint64) *raftpb.HardState {
	return &raftpb.HardState{Term: &term, Vote: &vote, Commit: &commit}
}

package raftnode

import (
	"encoding/binary"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/conch-lock/conch/raftnode/wal"
)

// entryOverhead is the maximum encoded size of an entry apart from its data. Size limits add it for each entry.
const entryOverhead = 24

// raftLog is a replica's log and hard state, and implements raft.Storage. The entries since the last compaction are held in
// memory, except for the data of stored entries (see log_stored.go). The newest entries may not be on disk yet; see syncedIndex.
//
// Invariant: entries[i].Index == baseIndex+1+i. Entries are never modified, because Raft and the peers' send queues share them.
type raftLog struct {
	disk      diskLog
	hardState *raftpb.HardState // the latest from Raft; between turns, its term and vote are on disk

	snapshot  *raftpb.Snapshot // describes the newest snapshot on disk, without its content; nil if there is none
	baseIndex uint64           // the index just before entries[0]
	baseTerm  uint64
	entries   []*raftpb.Entry
	// stored locates the data of the first len(stored) entries, which were found on disk and have no data in memory.
	stored  []wal.StoredEntry
	readErr error // the failure to read stored entries, which stops the replica

	// replicatedIndex is an index up to which every member has the log, according to the leader. It is 0 if none is known.
	replicatedIndex uint64
	// snapshotLacksMember is set while the newest snapshot does not list every current member. Raft on an unlisted member would
	// reject the snapshot.
	snapshotLacksMember bool
	// snapshotWanted is set when Raft requested a snapshot and no suitable snapshot existed.
	snapshotWanted bool
}

func (l *raftLog) lastIndex() uint64 { return l.baseIndex + uint64(len(l.entries)) }

// syncedIndex returns the index up to which the log is durable. The commit index and the applied index may be higher.
func (l *raftLog) syncedIndex() uint64 { return min(l.lastIndex(), l.disk.firstUnsynced()-1) }

// isNewerThan reports whether this log is more up to date than a log that ends with the given entry, so that Raft denies that log
// its vote.
func (l *raftLog) isNewerThan(term, index uint64) bool {
	lastTerm, _ := l.Term(l.lastIndex()) // the term of the last entry is always known
	return lastTerm > term || (lastTerm == term && l.lastIndex() > index)
}

// InitialState implements raft.Storage.
func (l *raftLog) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	conf := l.snapshot.GetMetadata().GetConfState()
	if conf == nil {
		conf = &raftpb.ConfState{}
	}
	return l.hardState, conf, nil
}

// Entries implements raft.Storage.
func (l *raftLog) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	if lo <= l.baseIndex {
		return nil, raft.ErrCompacted
	}
	if hi > l.lastIndex()+1 || lo >= hi {
		return nil, raft.ErrUnavailable
	}
	from, end := int(lo-l.baseIndex-1), int(hi-l.baseIndex-1)
	to, size := from, uint64(0)
	for to < end {
		size += uint64(l.dataBytes(to)) + entryOverhead
		if to > from && size > maxSize {
			break
		}
		to++
	}
	return l.readEntries(from, to)
}

// Term implements raft.Storage.
func (l *raftLog) Term(i uint64) (uint64, error) {
	switch {
	case i < l.baseIndex:
		return 0, raft.ErrCompacted
	case i == l.baseIndex:
		return l.baseTerm, nil
	case i > l.lastIndex():
		return 0, raft.ErrUnavailable
	}
	return l.entries[i-l.baseIndex-1].GetTerm(), nil
}

// LastIndex implements raft.Storage.
func (l *raftLog) LastIndex() (uint64, error) { return l.lastIndex(), nil }

// FirstIndex implements raft.Storage.
func (l *raftLog) FirstIndex() (uint64, error) { return l.baseIndex + 1, nil }

// Snapshot implements raft.Storage.
func (l *raftLog) Snapshot() (*raftpb.Snapshot, error) {
	// A follower could not continue from a snapshot that is older than the entries in memory.
	if l.snapshot == nil || l.snapshotLacksMember || l.snapshot.GetMetadata().GetIndex() < l.baseIndex {
		l.snapshotWanted = true
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return l.snapshot, nil
}

// withinWindow reports whether the entries after index leave space in the proposal window.
func (l *raftLog) withinWindow(index uint64) bool {
	count := l.lastIndex() - min(index, l.lastIndex())
	return index >= l.baseIndex && count < maxUncommittedEntries && l.dataBytesAfter(index)+int(count)*entryOverhead < maxUncommittedBytes
}

// hasConfChangeAfter reports whether any entry after index is a membership change.
func (l *raftLog) hasConfChangeAfter(index uint64) bool {
	return slices.ContainsFunc(l.entries[max(index, l.baseIndex)-l.baseIndex:], func(e *raftpb.Entry) bool {
		return e.GetType() != raftpb.EntryNormal
	})
}

// append adds entries; they may replace the end of the log.
func (l *raftLog) append(entries []*raftpb.Entry) {
	if len(entries) == 0 {
		return
	}
	keep := entries[0].GetIndex() - l.baseIndex - 1
	if keep < uint64(len(l.entries)) {
		// Messages that are being sent may still refer to the replaced entries, so the array must not be overwritten.
		l.entries = l.entries[:keep:keep]
		l.stored = l.stored[:min(int(keep), len(l.stored))]
	}
	l.entries = append(l.entries, entries...)
}

// install makes a received snapshot the beginning of the log and drops all entries.
func (l *raftLog) install(s *raftpb.Snapshot) {
	l.snapshot = s
	l.baseIndex, l.baseTerm = s.GetMetadata().GetIndex(), s.GetMetadata().GetTerm()
	l.entries, l.stored = nil, nil
}

// compact drops the entries up to and including index from memory.
func (l *raftLog) compact(index uint64) {
	if index <= l.baseIndex || index > l.lastIndex() {
		return
	}
	dropped := int(index - l.baseIndex)
	rest := l.entries[dropped:]
	l.baseIndex, l.baseTerm = index, l.entries[dropped-1].GetTerm()
	if dropped < len(l.stored) {
		l.stored = l.stored[dropped:]
	} else {
		l.stored = nil
	}
	// Copy the remaining entries, so that the old array and the compacted entries can be freed.
	l.entries = append(make([]*raftpb.Entry, 0, len(rest)+64), rest...)
}

// setSnapshot makes s the newest snapshot, and records whether s lists all current members.
func (l *raftLog) setSnapshot(s *raftpb.Snapshot, now membership) {
	l.snapshot, l.snapshotWanted = s, false
	l.checkMembers(now)
}

// checkMembers records whether the newest snapshot lists all current members.
func (l *raftLog) checkMembers(now membership) {
	l.snapshotLacksMember = false
	then := membership{conf: l.snapshot.GetMetadata().GetConfState()}
	for _, m := range now.nodes {
		l.snapshotLacksMember = l.snapshotLacksMember || !then.has(m.ID)
	}
}

// compactionIndex returns the index up to which the log can be compacted while keeping trailing entries before index. The count
// and bytes arguments limit the trailing entries.
func (l *raftLog) compactionIndex(index, count uint64, bytes int64) uint64 {
	for ; index > l.baseIndex && count > 0 && bytes > 0; count-- {
		bytes -= int64(l.dataBytes(int(index-l.baseIndex-1))) + entryOverhead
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

// parseHardState is the inverse of appendHardState. Empty input yields the zero hard state.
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

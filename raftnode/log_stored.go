package raftnode

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/conch-lock/conch/raftnode/wal"
)

// A running replica drops replicated entries from memory, so the log on disk may not fit into memory beside the state. A starting
// replica therefore leaves the data of its entries on disk, and reads a batch whenever Raft applies or sends entries.

// load fills the log with the entries found on disk. Up to trailing entries before the restored snapshot are kept for lagging
// followers.
func (l *raftLog) load(found []wal.StoredEntry, used snapshotFile, s *raftpb.Snapshot, trailing uint64) {
	l.snapshot, l.baseIndex, l.baseTerm = s, used.index, used.term
	if len(found) == 0 || found[len(found)-1].Index < used.index {
		return
	}
	if found[0].Index <= used.index {
		covered := used.index - found[0].Index
		found = found[covered-min(covered, trailing):]
		// The first entry is needed only for its term, which Raft uses for log matching.
		l.baseIndex, l.baseTerm = found[0].Index, found[0].Term
		found = found[1:]
	}
	l.stored = slices.Clone(found)
	for _, e := range found {
		l.entries = append(l.entries, newEntry(wal.Entry{Index: e.Index, Term: e.Term, Type: e.Type}))
	}
}

func newEntry(e wal.Entry) *raftpb.Entry {
	return &raftpb.Entry{Index: new(e.Index), Term: new(e.Term), Type: new(raftpb.EntryType(e.Type)), Data: e.Data}
}

// checkEntries returns an error if an entry has an unknown type, or is an invalid membership change.
func (l *raftLog) checkEntries() error {
	for i, e := range l.entries {
		if e.GetType() == raftpb.EntryNormal {
			continue
		}
		whole, err := l.readEntries(i, i+1)
		if err == nil {
			err = checkEntry(whole[0])
		}
		if err != nil {
			return fmt.Errorf("entry %d: %w", e.GetIndex(), err)
		}
	}
	return nil
}

// dataBytes returns the size of the data of entries[i], whether the data is in memory or on disk.
func (l *raftLog) dataBytes(i int) int {
	if i < len(l.stored) {
		return l.stored[i].Size()
	}
	return len(l.entries[i].GetData())
}

// dataBytesAfter returns the size of the data of all entries after index.
func (l *raftLog) dataBytesAfter(index uint64) (size int) {
	for i := int(max(index, l.baseIndex) - l.baseIndex); i < len(l.entries); i++ {
		size += l.dataBytes(i)
	}
	return size
}

// readEntries returns entries[from:to] with their data. The log does not keep the data that it reads from disk.
func (l *raftLog) readEntries(from, to int) ([]*raftpb.Entry, error) {
	if from >= len(l.stored) {
		return l.entries[from:to:to], nil
	}
	read, err := l.disk.Read(l.stored[from:min(to, len(l.stored))])
	if err != nil {
		l.readErr = err
		return nil, err
	}
	entries := slices.Clone(l.entries[from:to])
	for i, e := range read {
		entries[i] = newEntry(e)
	}
	return entries, nil
}

// recoverReadFailure must be deferred. Raft panics if it cannot read entries, and recoverReadFailure turns that panic into an error.
func (l *raftLog) recoverReadFailure(err *error) {
	if l.readErr != nil {
		_ = recover()
		*err = l.readErr
	}
}

// release removes the segments that have only entries up to index, which a snapshot must cover. It first drops the entries whose data
// may be in those segments.
func (l *raftLog) release(index uint64) error {
	l.compact(min(index, l.baseIndex+uint64(len(l.stored))))
	return l.disk.Release(index)
}

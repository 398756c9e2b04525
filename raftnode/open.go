package raftnode

import (
	"fmt"
	"hash/fnv"
	"path"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/conch-lock/conch/raftnode/snapshot"
	"github.com/conch-lock/conch/raftnode/wal"
)

// The first snapshot of every group holds an empty state machine at index 1. The snapshot is the same on all initial members, so
// they start with identical state without exchanging it.
const (
	firstIndex = 1
	firstTerm  = 1
)

// FirstState is the initial state of a new group. It must be the same on all initial members.
type FirstState struct {
	// Index and Term identify the last entry included in State.
	Index, Term uint64
	// State is read once, and the caller must close it.
	State SnapshotSource
}

// openedLog is an open write-ahead log with its contents. Creating a log takes as long as writing a whole segment, so a node
// creates the log while it waits for the other initial members.
type openedLog struct {
	log      *wal.Log
	contents wal.Contents
}

// openLog opens the log of a replica, or creates it. The defaults in cfg must be set.
func openLog(cfg ReplicaConfig) (openedLog, error) {
	dir := path.Join(cfg.Dir, logDirName)
	for _, dir := range []string{dir, snapshotDir(cfg.Dir)} {
		if err := cfg.FS.MkdirAll(dir); err != nil {
			return openedLog{}, fmt.Errorf("raftnode: cannot create the directories of group %v: %w", cfg.Group, err)
		}
	}
	log, found, err := wal.Open(cfg.FS, dir, wal.Options{
		SegmentBytes: cfg.Tuning.SegmentBytes, Identity: logIdentity(cfg.Cluster, cfg.Group), Background: cfg.Background,
	})
	if err != nil {
		return openedLog{}, fmt.Errorf("raftnode: cannot open the log of group %v: %w", cfg.Group, err)
	}
	return openedLog{log, found}, nil
}

// open loads the replica's state from its directory.
func (r *Replica) open() (err error) {
	opened := r.cfg.openedLog
	if opened.log == nil {
		opened, err = openLog(r.cfg)
		if err != nil {
			return err
		}
	}
	r.log.disk.wal, r.log.disk.writer = opened.log, r.cfg.Writer
	found := opened.contents
	if err := snapshot.Clean(r.cfg.FS, r.snapshots.dir()); err != nil {
		return fmt.Errorf("raftnode: cannot clean up %s: %w", r.snapshots.dir(), err)
	}
	if found.Torn > 0 {
		r.cfg.Logger.Info().Int64("bytes", found.Torn).Msg("truncated an incomplete write at the end of the log")
	}
	r.log.hardState, err = parseHardState(found.State)
	if err != nil {
		return err
	}
	if found.Base == 0 && r.cfg.HadData {
		return fmt.Errorf("raftnode: the log of group %v is missing from %s: the node cannot start, because its votes and acknowledged entries are lost. "+
			"Restore the directory from an intact copy of this node's latest state, or start the node with an empty directory and run: conch members replace NAME",
			r.cfg.Group, r.cfg.Dir)
	}
	if found.Base == 0 {
		return r.initialize(found)
	}
	return r.resume(found)
}

// logIdentity identifies the log of one group in one cluster.
func logIdentity(cluster uint64, group GroupID) uint64 {
	h := fnv.New64a()
	fmt.Fprintf(h, "%x/%x", cluster, uint64(group))
	return h.Sum64()
}

// initialize sets up a replica that has no data: either as an initial member, or as a new member that waits for a snapshot.
func (r *Replica) initialize(found wal.Contents) error {
	if len(found.Entries) > 0 {
		return fmt.Errorf("raftnode: the log of group %v starts at entry %d, but the snapshot before it is missing: restore the directory from an intact copy of this node's latest state",
			r.cfg.Group, found.Entries[0].Index)
	}
	if len(r.cfg.Initial) == 0 {
		// A new member of a running group: its leader will send a snapshot.
		r.applied.members = membership{conf: &raftpb.ConfState{AutoLeave: new(bool)}}
		r.log.hardState = newHardState(r.log.hardState.GetTerm(), r.log.hardState.GetVote(), 0)
		return nil
	}
	if r.log.hardState.GetTerm() > firstTerm {
		return fmt.Errorf("raftnode: cannot bootstrap Raft group %v, because this node has already begun to join an existing cluster (term %d): start it without initial members, or with an empty directory",
			r.cfg.Group, r.log.hardState.GetTerm())
	}
	members, err := newMembership(r.cfg.Initial)
	if err != nil {
		return err
	}
	if !members.isVoter(r.cfg.Node) {
		return fmt.Errorf("raftnode: this node (%v) is not an initial member of group %v", r.cfg.Node, r.cfg.Group)
	}
	// Write the snapshot first, and then its marker and the hard state in one log frame. After a crash in between, the snapshot
	// is written again.
	index, term := uint64(firstIndex), uint64(firstTerm)
	if first := r.cfg.First; first != nil {
		index, term = first.Index, first.Term
	}
	w, err := snapshot.Create(r.cfg.FS, r.snapshots.dir(), r.snapshots.meta(index, term, members))
	if err != nil {
		return fmt.Errorf("raftnode: cannot bootstrap group %v: %w", r.cfg.Group, err)
	}
	if first := r.cfg.First; first != nil {
		if err := copyState(w, first.State); err != nil {
			w.Abort()
			return fmt.Errorf("raftnode: cannot bootstrap group %v: %w", r.cfg.Group, err)
		}
	}
	file, err := w.Commit()
	if err != nil {
		return fmt.Errorf("raftnode: cannot bootstrap group %v: %w", r.cfg.Group, err)
	}
	r.log.hardState = newHardState(term, 0, index)
	err = r.log.disk.wal.Append(wal.Batch{
		State: appendHardState(nil, r.log.hardState), Mark: wal.Mark{Index: index, Term: term}, Sync: true,
	})
	if err != nil {
		return fmt.Errorf("raftnode: cannot bootstrap group %v: %w", r.cfg.Group, err)
	}
	if err := r.snapshots.load(file, index, term); err != nil {
		return fmt.Errorf("raftnode: cannot bootstrap group %v: %w", r.cfg.Group, err)
	}
	r.snapshots.files, r.justBootstrapped = []snapshotFile{{index, term, file}}, true
	r.log.install(raftSnapshot(index, term, r.applied.members))
	return nil
}

// resume starts a replica from its newest intact snapshot and the log.
func (r *Replica) resume(found wal.Contents) error {
	if err := r.snapshots.scanFiles(found.Base); err != nil {
		return err
	}
	used, err := r.snapshots.loadNewest(found.Entries, found.Base)
	if err != nil {
		return err
	}
	r.log.load(found.Entries, used, raftSnapshot(used.index, used.term, r.applied.members), r.cfg.Tuning.TrailingEntries)
	r.snapshots.compactLog(used.index)
	// The commit index on disk may be stale. A snapshot contains only committed entries, so the commit index is at least the
	// snapshot's index.
	commit := min(max(r.log.hardState.GetCommit(), r.applied.index), r.log.lastIndex())
	r.log.hardState = newHardState(r.log.hardState.GetTerm(), r.log.hardState.GetVote(), commit)
	if err := r.log.checkEntries(); err != nil {
		return fmt.Errorf("raftnode: log of group %v, %w", r.cfg.Group, err)
	}
	return nil
}

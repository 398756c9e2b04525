package raftnode

import (
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// A snapshot is due when the log after the previous snapshot reaches one of three limits:
//
//   - Memory: half the size of the state, but at least minLogBudget. A snapshot thus costs two bytes for each byte of log.
//   - Disk space: Tuning.SnapshotBytes, while the disk is low on space. The disk holds two intervals. This limit is fixed, so the
//     bytes that it writes for each request grow with the state.
//   - Replay time: maxReplayRequests, and Tuning.SnapshotEntries.
//
// The trailing entries before the snapshot share the memory budget with the entries after it.
//
// A snapshot from the leader replaces the whole log. Otherwise, a running replica drops entries from memory by three rules:
//
//  1. dropReplicatedEntries drops the applied entries that every member has. In a healthy cell, the other rules find nothing left.
//  2. compactLog, after a snapshot, drops the trailing entries beyond fixed limits, even if a follower then needs the snapshot.
//  3. trimLog drops the trailing entries beyond the memory budget, but waits while a responsive follower needs them.
const (
	// minLogBudget is how much memory the log may use, however small the state is.
	minLogBudget = 1 << 20
	// entryMemoryBytes is the memory of an entry beyond its data and entryOverhead.
	entryMemoryBytes = 160
	// maxReplayRequests limits the requests between two snapshots. A restart takes about 15 µs for each.
	maxReplayRequests = 400_000
	// maxExtraLogBytes limits the trailing entries, and the entries that arrive before a snapshot is written at full speed.
	maxExtraLogBytes = 16 << 20
	// minFreeSnapshots is how many more snapshots must fit on a disk that is not low on space. One is the next snapshot. The other is a
	// margin for the log, and for what has changed since the free space was measured.
	minFreeSnapshots = 2
)

// meteredMachine is a [Machine] that reports its work, its size and the free space of its node.
type meteredMachine interface {
	// AppliedRequests returns how many requests the machine has applied in this process. One entry may hold many requests.
	AppliedRequests() uint64
	// SnapshotBytes estimates the size of a snapshot of the current state.
	SnapshotBytes() int64
	// FreeDiskBytes returns the replica's share of the last measured free space of its disk, or 0 if it is unknown. It does not block.
	FreeDiskBytes() uint64
}

// A snapshot in progress keeps the old values of the rows that change. A tiny entry can change many rows, for example while a large
// session ends, so the size of the log does not limit that memory. Beyond freePinnedBytes, a snapshot therefore writes
// snapshotBytesPerPinnedByte for each byte that it keeps.
const (
	freePinnedBytes            = maxExtraLogBytes / 2
	snapshotBytesPerPinnedByte = 16
)

// meteredSource is the source of a snapshot that reports how many bytes of old values it keeps in memory.
type meteredSource interface {
	PreimageBytes() int64
}

// isOutrun reports whether the state changes too fast for the snapshot's normal pace.
func (w *snapshotWriter) isOutrun() bool {
	source, ok := w.source.(meteredSource)
	return ok && w.bytes < snapshotBytesPerPinnedByte*(source.PreimageBytes()-freePinnedBytes)
}

// appliedRequests returns the machine's count of requests, or 0 if the machine does not count them.
func (s *snapshotStore) appliedRequests() uint64 {
	if m, ok := s.cfg.Machine.(meteredMachine); ok {
		return m.AppliedRequests()
	}
	return 0
}

// stateBytes returns the size of the current state, or of the newest snapshot if the machine does not report its size.
// With the size of the snapshot, a growing state is rewritten more often than its log requires.
func (s *snapshotStore) stateBytes() int64 {
	if m, ok := s.cfg.Machine.(meteredMachine); ok {
		return m.SnapshotBytes()
	}
	return s.newestBytes
}

// logBudget returns how many bytes of memory the log may use.
func (s *snapshotStore) logBudget() int64 { return max(minLogBudget, s.stateBytes()/2) }

// isLowOnDisk reports whether a longer log might take the space that the next snapshot needs. Only a snapshot frees the log, so the
// disk would then stay full. Unknown free space counts as low.
func (s *snapshotStore) isLowOnDisk() bool {
	m, ok := s.cfg.Machine.(meteredMachine)
	return !ok || s.diskFull || m.FreeDiskBytes() < minFreeSnapshots*uint64(max(s.newestBytes, m.SnapshotBytes()))
}

// extraLogBytes returns maxExtraLogBytes, or less if snapshots are more frequent than that.
func (s *snapshotStore) extraLogBytes() int64 {
	return min(maxExtraLogBytes, s.cfg.Tuning.SnapshotBytes)
}

// memorySinceSnapshot estimates the memory of the applied entries after the newest snapshot, which must exist.
func (s *snapshotStore) memorySinceSnapshot() int64 {
	return s.bytesSinceSnapshot + int64(s.applied.index-s.files[0].index)*entryMemoryBytes
}

// logLimitReached reports whether the log after the newest snapshot has reached one of its limits.
func (s *snapshotStore) logLimitReached() bool {
	return s.memorySinceSnapshot() >= s.logBudget() ||
		(s.bytesSinceSnapshot >= s.cfg.Tuning.SnapshotBytes && s.isLowOnDisk()) ||
		s.applied.index-s.files[0].index >= s.cfg.Tuning.SnapshotEntries ||
		s.appliedRequests()-s.requestsAtSnapshot >= maxReplayRequests
}

// compactLog drops the entries before a new snapshot that exceed the fixed limits on trailing entries. It leaves those that only
// exceed half the budget to trimLog.
func (s *snapshotStore) compactLog(index uint64) {
	count, half := s.cfg.Tuning.TrailingEntries, s.logBudget()/2
	s.log.compact(s.snapshotSends.compactionLimit(s.log.compactionIndex(index, count, s.extraLogBytes())))
	s.trimIndex = s.log.compactionIndex(index, uint64(half/2/entryMemoryBytes), half/2)
}

// trimLog drops the trailing entries that exceed the budget, as soon as no responsive follower needs them.
func (r *Replica) trimLog(now time.Duration) {
	s := &r.snapshots
	if len(s.files) > 0 && s.memorySinceSnapshot() >= s.logBudget()/2 {
		s.trimIndex = s.files[0].index
	}
	if s.trimIndex <= r.log.baseIndex || r.snapshotSends.compactionLimit(s.trimIndex) < s.trimIndex {
		return
	}
	needed := false
	if r.leadership.role == Leader {
		r.node.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
			at, heard := r.changes.lastResponses[NodeID(id)]
			responsive := heard && now-at <= livenessWindow
			needed = needed || (responsive && p.Match >= r.log.baseIndex && p.Match < s.trimIndex)
		})
	}
	if !needed {
		r.log.compact(s.trimIndex)
	}
}

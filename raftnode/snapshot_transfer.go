package raftnode

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/conch-lock/conch/raftnode/disk"
	"github.com/conch-lock/conch/raftnode/snapshot"
	"github.com/conch-lock/conch/raftnode/wal"
)

// compactionHold prevents compaction of the log after a snapshot while a follower receives and restores that snapshot. Otherwise
// the entries that the follower needs next could be compacted meanwhile, and it would need snapshot after snapshot.
type compactionHold struct {
	index uint64
	sent  bool          // the follower has the file
	until time.Duration // when the hold ends, once sent is set
}

// snapshotSends tracks the snapshots that are being sent to followers.
type snapshotSends struct {
	cfg     *ReplicaConfig
	node    *raft.RawNode
	applied *appliedState // read only
	holds   map[NodeID]compactionHold

	failures readFailures
}

// send starts to send the snapshot that m describes. The transfer fails if that snapshot is not among files.
func (s *snapshotSends) send(m *raftpb.Message, files []snapshotFile) {
	to, index := NodeID(m.GetTo()), m.GetSnapshot().GetMetadata().GetIndex()
	s.holds[to] = compactionHold{index: index}
	fs, meta := s.cfg.FS, metaOf(s.cfg.Cluster, s.cfg.Group, m.GetSnapshot())
	path := ""
	for _, f := range files {
		if f.index == index {
			path = f.path
		}
	}
	s.cfg.Logger.Info().Stringer("to", to).Str("to_name", s.applied.members.name(to)).Uint64("index", index).Msg("sending a snapshot")
	s.cfg.Outbox.SendSnapshot(m, func() (io.ReadCloser, error) {
		if path == "" {
			return nil, fmt.Errorf("raftnode: the snapshot at index %d no longer exists", index)
		}
		return s.failures.watch(index, func() (io.ReadCloser, error) { return openStream(fs, path, meta) })
	})
}

// handleResult handles the result of sending a snapshot.
func (s *snapshotSends) handleResult(now time.Duration, end SnapshotResult) {
	h, ok := s.holds[end.To]
	if !ok || h.index != end.Index {
		return
	}
	if end.Err != nil {
		s.cfg.Logger.Warn().Stringer("to", end.To).Str("to_name", s.applied.members.name(end.To)).Uint64("index", end.Index).Err(end.Err).
			Msg("snapshot transfer failed")
		delete(s.holds, end.To)
		s.node.ReportSnapshot(uint64(end.To), raft.SnapshotFailure)
		return
	}
	h.sent, h.until = true, now+s.cfg.Tuning.SnapshotHold
	s.holds[end.To] = h
	s.node.ReportSnapshot(uint64(end.To), raft.SnapshotFinish)
}

// releaseHolds allows log compaction again for each follower that has resumed replication after a snapshot, or whose hold has
// timed out.
func (s *snapshotSends) releaseHolds(now time.Duration) {
	if len(s.holds) == 0 {
		return
	}
	s.node.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		h, ok := s.holds[NodeID(id)]
		if ok && h.sent && p.State == tracker.StateReplicate && p.Match >= h.index {
			delete(s.holds, NodeID(id))
		}
	})
	for id, h := range s.holds {
		if h.sent && now >= h.until {
			delete(s.holds, id)
		}
	}
}

// compactionLimit returns the highest index, at most limit, up to which the log may be compacted without dropping entries that a
// snapshot's receiver needs.
func (s *snapshotSends) compactionLimit(limit uint64) uint64 {
	for _, h := range s.holds {
		limit = min(limit, h.index)
	}
	return limit
}

// A snapshot is sent as its content, followed by a SHA-256 of its header and content. The sender verifies its file while
// reading, and the receiver verifies the hash before committing its copy. Both files have the same bytes.

// openStream opens a snapshot for sending.
func openStream(fs disk.FS, path string, meta snapshot.Meta) (io.ReadCloser, error) {
	f, err := snapshot.Open(fs, path)
	if err != nil {
		return nil, fmt.Errorf("raftnode: cannot open a snapshot to send: %w", err)
	}
	if m := f.Meta(); m.Index != meta.Index || m.Term != meta.Term || m.Cluster != meta.Cluster || m.Group != meta.Group {
		return nil, errors.Join(fmt.Errorf("raftnode: cannot send %s: %w", path, errWrongSnapshot), f.Close())
	}
	return &snapshotStream{file: f, hash: streamHash(meta)}, nil
}

type snapshotStream struct {
	file        *snapshot.Reader
	hash        hash.Hash
	sum         []byte // the unsent part of the hash, which follows the content
	contentDone bool
}

// Read implements io.Reader.
func (s *snapshotStream) Read(p []byte) (int, error) {
	if !s.contentDone {
		n, err := s.file.Read(p)
		s.hash.Write(p[:n])
		if err != io.EOF {
			return n, err
		}
		s.contentDone, s.sum = true, s.hash.Sum(nil)
		if n > 0 {
			return n, nil
		}
	}
	if len(s.sum) == 0 {
		return 0, io.EOF
	}
	n := copy(p, s.sum)
	s.sum = s.sum[n:]
	return n, nil
}

// Close implements io.Closer.
func (s *snapshotStream) Close() error { return s.file.Close() }

func streamHash(m snapshot.Meta) hash.Hash {
	h := sha256.New()
	var b []byte
	for _, n := range []uint64{m.Cluster, m.Group, m.Index, m.Term, uint64(len(m.Conf))} {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	h.Write(b)
	h.Write(m.Conf)
	return h
}

// errIncompleteSnapshot is wrapped when a received snapshot differs from what was sent.
var errIncompleteSnapshot = errors.New("raftnode: incomplete snapshot transfer")

// Spool writes the snapshot that belongs to the message m to a file, verifies and syncs the file, and returns its path for
// ReceivedSnapshot. Spool may run concurrently with the replica. After an error, at most a temporary file is left, which the
// next start removes.
func Spool(fs disk.FS, dir string, cluster uint64, group GroupID, m *raftpb.Message, r io.Reader) (path string, err error) {
	s := m.GetSnapshot()
	members, err := decodeMembership(s.GetData())
	if err != nil {
		return "", fmt.Errorf("%w: snapshot: %w", ErrBadMessage, err)
	}
	if err := members.conf.Equivalent(s.GetMetadata().GetConfState()); err != nil {
		return "", fmt.Errorf("%w: the members in the snapshot differ from those in its metadata: %w", ErrBadMessage, err)
	}
	meta := metaOf(cluster, group, s)
	w, err := snapshot.Receive(fs, snapshotDir(dir), meta)
	if err != nil {
		return "", fmt.Errorf("raftnode: cannot receive a snapshot: %w", err)
	}
	if err := copyChecked(w, r, streamHash(meta)); err != nil {
		w.Abort()
		return "", err
	}
	path, err = w.Commit()
	if err != nil {
		return "", fmt.Errorf("raftnode: cannot receive a snapshot: %w", err)
	}
	return path, nil
}

// copyChecked copies the content of r, and verifies the hash that follows it.
func copyChecked(w io.Writer, r io.Reader, h hash.Hash) error {
	buf := make([]byte, snapshotChunkBytes+sha256.Size)
	held := 0 // bytes at the start of buf that may belong to the hash
	for {
		n, err := r.Read(buf[held:])
		held += n
		if content := held - sha256.Size; content > 0 {
			h.Write(buf[:content])
			if _, err := w.Write(buf[:content]); err != nil {
				return fmt.Errorf("raftnode: cannot receive a snapshot: %w", err)
			}
			held = copy(buf, buf[content:held])
		}
		if err == io.EOF {
			break
		}
		if err != nil {
			return fmt.Errorf("%w: %w", errIncompleteSnapshot, err)
		}
	}
	if held != sha256.Size || string(h.Sum(nil)) != string(buf[:held]) {
		return fmt.Errorf("%w: hash mismatch", errIncompleteSnapshot)
	}
	return nil
}

// receiveSnapshot passes a received snapshot to raft, which decides whether this replica needs it. The snapshot is
// installed before the function returns, or its file is removed.
func (r *Replica) receiveSnapshot(now time.Duration, s ReceivedSnapshot) error {
	if s.Message.GetType() != raftpb.MsgSnap || !r.validateMessage(s.From, s.Message) {
		s.complete(fmt.Errorf("%w: rejected a snapshot from node %v", ErrBadMessage, s.From))
		return r.discardSnapshot(s)
	}
	// Handle and write all earlier work first, so that the next Ready shows whether Raft accepted the snapshot, and so that the
	// snapshot's marker follows all earlier entries in the log.
	for r.node.HasReady() || !r.log.disk.idle() {
		err := r.awaitLog(now)
		if err == nil && r.node.HasReady() {
			err = r.handleReady(now, r.node.Ready())
		}
		if err != nil {
			s.complete(err)
			return err
		}
	}
	r.incomingSnapshot = &s
	_ = r.node.Step(s.Message)
	if r.node.HasReady() {
		if err := r.handleReady(now, r.node.Ready()); err != nil {
			s.complete(err)
			return err
		}
	}
	installed := r.incomingSnapshot == nil
	r.incomingSnapshot = nil
	s.complete(nil)
	if installed {
		return nil
	}
	return r.discardSnapshot(s)
}

func (s ReceivedSnapshot) complete(err error) {
	if s.Done != nil {
		s.Done(err)
	}
}

// discardSnapshot removes the file of a received snapshot that is not needed. Received files have distinct names, so the file is
// never one of the replica's own snapshots.
func (r *Replica) discardSnapshot(s ReceivedSnapshot) error {
	return r.snapshots.remove([]snapshotFile{{path: s.Path}})
}

// adoptSnapshot moves a received snapshot that Raft accepted among this replica's snapshot files. It must run before the
// snapshot's marker is written to the log.
func (r *Replica) adoptSnapshot(s *raftpb.Snapshot) error {
	index := s.GetMetadata().GetIndex()
	if r.incomingSnapshot == nil || r.incomingSnapshot.Message.GetSnapshot().GetMetadata().GetIndex() != index {
		return fmt.Errorf("cannot install the snapshot at index %d: it was not received", index)
	}
	file, err := snapshot.Adopt(r.cfg.FS, r.incomingSnapshot.Path)
	if err != nil {
		return fmt.Errorf("cannot install a received snapshot: %w", err)
	}
	r.incomingSnapshot.Path = file
	return nil
}

// installSnapshot writes a received snapshot's marker and the hard state to the log in one frame, and then restores the
// replica's state from the snapshot.
func (r *Replica) installSnapshot(now time.Duration, s *raftpb.Snapshot) error {
	if err := r.adoptSnapshot(s); err != nil {
		return err
	}
	meta, in := s.GetMetadata(), r.incomingSnapshot
	r.log.disk.setMark(wal.Mark{Index: meta.GetIndex(), Term: meta.GetTerm()})
	if err := r.awaitLog(now); err != nil {
		return err
	}
	r.incomingSnapshot = nil
	r.snapshots.abort()
	r.log.compact(r.log.lastIndex()) // frees the memory of the entries, which the snapshot replaces
	if err := r.snapshots.load(in.Path, meta.GetIndex(), meta.GetTerm()); err != nil {
		return err
	}
	r.log.install(raftSnapshot(meta.GetIndex(), meta.GetTerm(), r.applied.members))
	r.log.snapshotLacksMember = false
	r.leadership.role = r.leadership.passiveRole()
	r.cfg.Logger.Info().Uint64("index", meta.GetIndex()).Msg("snapshot installed")
	if r.cfg.MembersChanged != nil {
		r.cfg.MembersChanged(r.applied.members.members(), r.applied.members.removed)
	}
	return r.snapshots.add(snapshotFile{meta.GetIndex(), meta.GetTerm(), in.Path})
}

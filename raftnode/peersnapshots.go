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

// hold keeps the log after a snapshot while a follower receives and restores that snapshot. Otherwise the entries that it
// needs next could be compacted meanwhile, and it would need another snapshot, again and again.
type hold struct {
	index uint64
	sent  bool          // the follower has the file
	until time.Duration // when the hold ends, once sent is set
}

// snapshotSends tracks the snapshots that are being sent to followers.
type snapshotSends struct {
	cfg     *ReplicaConfig
	node    *raft.RawNode
	applied *applied // read only
	holds   map[NodeID]hold
}

// send starts to send the snapshot that m describes, which should be one of the files.
func (s *snapshotSends) send(m *raftpb.Message, files []snapshotFile) {
	to, index := NodeID(m.GetTo()), m.GetSnapshot().GetMetadata().GetIndex()
	s.holds[to] = hold{index: index}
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
		return openStream(fs, path, meta)
	})
}

// sent handles the result of sending a snapshot.
func (s *snapshotSends) sent(now time.Duration, end SnapshotResult) {
	h, ok := s.holds[end.To]
	if !ok || h.index != end.Index {
		return
	}
	if end.Err != nil {
		s.cfg.Logger.Warn().Stringer("to", end.To).Str("to_name", s.applied.members.name(end.To)).Uint64("index", end.Index).Err(end.Err).Msg("snapshot transfer failed")
		delete(s.holds, end.To)
		s.node.ReportSnapshot(uint64(end.To), raft.SnapshotFailure)
		return
	}
	h.sent, h.until = true, now+s.cfg.Tuning.SnapshotHold
	s.holds[end.To] = h
	s.node.ReportSnapshot(uint64(end.To), raft.SnapshotFinish)
}

// release ends the holds of followers that replicate again, and those that have timed out.
func (s *snapshotSends) release(now time.Duration) {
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

// heldFrom returns the index up to which the log may be compacted, at most limit.
func (s *snapshotSends) heldFrom(limit uint64) uint64 {
	for _, h := range s.holds {
		limit = min(limit, h.index)
	}
	return limit
}

// A snapshot is sent as its content, followed by a SHA-256 of its header and content. The sender verifies its file
// while it reads, and the receiver verifies the hash before it commits its own. Both files have the same bytes.

// openStream opens a snapshot for sending.
func openStream(fs disk.FS, path string, meta snapshot.Meta) (io.ReadCloser, error) {
	f, err := snapshot.Open(fs, path)
	if err != nil {
		return nil, fmt.Errorf("raftnode: cannot open a snapshot to send: %w", err)
	}
	return &stream{file: f, hash: streamHash(meta)}, nil
}

type stream struct {
	file *snapshot.Reader
	hash hash.Hash
	sum  []byte // rest of the hash, which is sent after the content
	end  bool
}

// Read implements io.Reader.
func (s *stream) Read(p []byte) (int, error) {
	if !s.end {
		n, err := s.file.Read(p)
		s.hash.Write(p[:n])
		if err != io.EOF {
			return n, err
		}
		s.end, s.sum = true, s.hash.Sum(nil)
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
func (s *stream) Close() error { return s.file.Close() }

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

// errStream is wrapped when a received snapshot differs from what was sent.
var errStream = errors.New("raftnode: incomplete snapshot transfer")

// Spool stores the snapshot that belongs to the message m in a file, verified and durable, and returns the file's path
// for ReceivedSnapshot. It may run beside the replica's turns. After an error, at most a temporary file is left, which
// the next start removes.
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
	if path, err = w.Commit(); err != nil {
		return "", fmt.Errorf("raftnode: cannot receive a snapshot: %w", err)
	}
	return path, nil
}

// copyChecked copies the content of r, and verifies the hash that follows it.
func copyChecked(w io.Writer, r io.Reader, h hash.Hash) error {
	buf := make([]byte, snapshotPiece+sha256.Size)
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
			return fmt.Errorf("%w: %w", errStream, err)
		}
	}
	if held != sha256.Size || string(h.Sum(nil)) != string(buf[:held]) {
		return fmt.Errorf("%w: hash mismatch", errStream)
	}
	return nil
}

// receiveSnapshot passes a received snapshot to raft, which decides whether this replica needs it. The snapshot is
// installed before the function returns, or its file is removed.
func (r *Replica) receiveSnapshot(now time.Duration, s ReceivedSnapshot) error {
	if s.Message.GetType() != raftpb.MsgSnap || !r.checked(s.From, s.Message) {
		s.answer(fmt.Errorf("%w: rejected a snapshot from node %v", ErrBadMessage, s.From))
		return r.discard(s)
	}
	// Everything earlier is handled and written first, so that the next Ready shows whether raft accepted the snapshot, and
	// the snapshot's mark follows all earlier entries.
	for r.node.HasReady() || !r.log.disk.idle() {
		err := r.awaitLog(now)
		if err == nil && r.node.HasReady() {
			err = r.handle(now, r.node.Ready())
		}
		if err != nil {
			s.answer(err)
			return err
		}
	}
	r.incoming = &s
	_ = r.node.Step(s.Message)
	if r.node.HasReady() {
		if err := r.handle(now, r.node.Ready()); err != nil {
			s.answer(err)
			return err
		}
	}
	installed := r.incoming == nil
	r.incoming = nil
	s.answer(nil)
	if installed {
		return nil
	}
	return r.discard(s)
}

func (s ReceivedSnapshot) answer(err error) {
	if s.Done != nil {
		s.Done(err)
	}
}

// discard removes the file of a snapshot that is not needed. Received files have names of their own, so this is never
// one of the replica's snapshots.
func (r *Replica) discard(s ReceivedSnapshot) error {
	return r.snapshots.remove([]snapshotFile{{path: s.Path}})
}

// adopt adds a received snapshot that raft accepted to this replica's snapshots, before the log is marked at it.
func (r *Replica) adopt(s *raftpb.Snapshot) error {
	index := s.GetMetadata().GetIndex()
	if r.incoming == nil || r.incoming.Message.GetSnapshot().GetMetadata().GetIndex() != index {
		return fmt.Errorf("cannot install the snapshot at index %d: it was not received", index)
	}
	file, err := snapshot.Adopt(r.cfg.FS, r.incoming.Path)
	if err != nil {
		return fmt.Errorf("cannot install a received snapshot: %w", err)
	}
	r.incoming.Path = file
	return nil
}

// install marks the log at a received snapshot, in one frame with the hard state, and restores the replica's state from it.
func (r *Replica) install(now time.Duration, s *raftpb.Snapshot) error {
	if err := r.adopt(s); err != nil {
		return err
	}
	meta, in := s.GetMetadata(), r.incoming
	r.log.disk.setMark(wal.Mark{Index: meta.GetIndex(), Term: meta.GetTerm()})
	if err := r.awaitLog(now); err != nil {
		return err
	}
	r.incoming = nil
	r.snapshots.abort()
	if err := r.snapshots.load(in.Path, meta.GetIndex(), meta.GetTerm()); err != nil {
		return err
	}
	r.log.install(raftSnapshot(meta.GetIndex(), meta.GetTerm(), r.applied.members))
	r.log.lacking = false
	r.lead.role = r.lead.passiveRole()
	r.cfg.Logger.Info().Uint64("index", meta.GetIndex()).Msg("snapshot installed")
	if r.cfg.MembersChanged != nil {
		r.cfg.MembersChanged(r.applied.members.members(), r.applied.members.removed)
	}
	return r.snapshots.add(snapshotFile{meta.GetIndex(), meta.GetTerm(), in.Path})
}

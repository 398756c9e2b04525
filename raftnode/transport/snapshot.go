package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"time"

	"github.com/conch-lock/conch/raftnode"
	"go.etcd.io/raft/v3/raftpb"
)

// chunkBytes is the size of the chunks in which a snapshot is sent.
const chunkBytes = 128 << 10

// sendSnapshot sends a snapshot and reports the result to the receiver.
func (t *Transport) sendSnapshot(group raftnode.GroupID, m *raftpb.Message, open func() (io.ReadCloser, error)) {
	to := raftnode.NodeID(m.GetTo())
	var err error
	if p := t.peer(to); p == nil {
		err = fmt.Errorf("transport: snapshot for node %v: %w", to, ErrUnknownPeer)
	} else if panicked := t.callWithRecover(to, func() { err = p.sendSnapshot(group, m, open) }); panicked != nil {
		err = panicked
	}
	_ = t.callWithRecover(to, func() {
		t.receiver.SnapshotSent(group, to, m.GetSnapshot().GetMetadata().GetIndex(), err)
	})
}

func (p *peer) sendSnapshot(group raftnode.GroupID, m *raftpb.Message, open func() (io.ReadCloser, error)) error {
	if !p.beginSnapshot(p.sendingSnapshots, group) {
		return fmt.Errorf("transport: snapshot of group %v for node %v: %w", group, p.id, ErrBusy)
	}
	defer p.endSnapshot(p.sendingSnapshots, group)
	at := p.currentEndpoint()
	if at.address == "" {
		return fmt.Errorf("transport: snapshot for node %v: address unknown: %w", p.id, ErrUnknownPeer)
	}
	content, err := open()
	if err != nil {
		return fmt.Errorf("transport: snapshot of group %v for node %v: %w", group, p.id, err)
	}
	defer func() { _ = content.Close() }()
	start := time.Now()
	o, err := p.dial(p.ctx, at, rpcSnapshot)
	var sent uint64
	if err == nil {
		stop := context.AfterFunc(p.ctx, o.close)
		sent, err = p.streamSnapshot(o, group, m, content)
		stop()
		o.close()
	}
	if err != nil {
		p.snapshotsFailed.Add(1)
		p.log.Warn().Err(err).Stringer("group", group).Uint64("bytes", sent).Msg("failed to send a snapshot")
		return fmt.Errorf("transport: snapshot of group %v for node %v: %w", group, p.id, err)
	}
	p.snapshotsSent.Add(1)
	p.log.Info().Stringer("group", group).Uint64("bytes", sent).Dur("took", time.Since(start)).Msg("snapshot sent")
	return nil
}

// streamSnapshot sends a snapshot and waits for the peer's result. The peer may reject the snapshot at any time.
func (p *peer) streamSnapshot(o *frameStream, group raftnode.GroupID, m *raftpb.Message, content io.Reader) (sent uint64, err error) {
	o.conn.setWriteTimeout(p.t.cfg.SnapshotStallTimeout)
	result := make(chan error, 1)
	p.t.wg.Go(func() { // ends with the connection
		var f frame
		err := o.receive(&f)
		for err == nil && f.kind == kindPong { // a keep-alive
			err = o.receive(&f)
		}
		if err == nil && f.kind != kindSnapshotAck {
			err = fmt.Errorf("%w: the peer sent the unexpected response type %d", ErrAborted, f.kind)
		}
		if err != nil {
			o.close() // abort the transfer, which the peer no longer wants
		}
		result <- err
	})
	sent, err = o.sendContent(group, m, content)
	if err == nil {
		err = o.conn.SetReadDeadline(time.Now().Add(p.t.cfg.SnapshotFinishTimeout))
	} else {
		// Wait briefly, because the peer may have sent the reason for the failure.
		_ = o.conn.SetReadDeadline(time.Now().Add(p.t.cfg.HandshakeTimeout))
	}
	if last := <-result; err == nil || asRejection(p.id, last) != nil {
		err = last
	}
	if err == nil || errors.Is(err, ErrAborted) {
		return sent, err
	}
	blamed := o.failureReason(p, err)
	if refused := (*RejectedError)(nil); errors.As(blamed, &refused) {
		return sent, refused
	}
	return sent, fmt.Errorf("%w: %w", ErrAborted, blamed)
}

// sendContent sends a snapshot's header, its chunks, and a trailer with length and checksum.
func (l *frameStream) sendContent(group raftnode.GroupID, m *raftpb.Message, content io.Reader) (sent uint64, err error) {
	if err := l.send(&frame{kind: kindSnapshotHeader, group: group, msg: m}); err != nil {
		return 0, err
	}
	sum := crc32.New(castagnoli)
	chunk := frame{kind: kindSnapshotChunk, data: make([]byte, chunkBytes)}
	for {
		n, readErr := io.ReadFull(content, chunk.data[:chunkBytes])
		if n > 0 {
			chunk.data = chunk.data[:n]
			_, _ = sum.Write(chunk.data)
			if err := l.send(&chunk); err != nil {
				return sent, err
			}
			sent += uint64(n)
		}
		if readErr == io.EOF || readErr == io.ErrUnexpectedEOF {
			break
		}
		if readErr != nil {
			l.sendError(rejectionf(RejectedFailed, "the sender cannot read its snapshot: %v", readErr))
			return sent, fmt.Errorf("%w: read failed: %w", ErrAborted, readErr)
		}
	}
	end := binary.BigEndian.AppendUint64(nil, sent)
	return sent, l.send(&frame{kind: kindSnapshotEnd, data: binary.BigEndian.AppendUint32(end, sum.Sum32())})
}

// beginSnapshot adds a group to set, which is p.sendingSnapshots or p.receivingSnapshots. It returns false if the group is
// already in the set or the set is full.
func (p *peer) beginSnapshot(set map[raftnode.GroupID]struct{}, group raftnode.GroupID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, inProgress := set[group]; inProgress || len(set) >= p.t.cfg.MaxSnapshots {
		return false
	}
	set[group] = struct{}{}
	return true
}

func (p *peer) endSnapshot(set map[raftnode.GroupID]struct{}, group raftnode.GroupID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(set, group)
}

// receiveSnapshot passes an incoming snapshot to the Receiver, and sends the result to the peer.
func (p *peer) receiveSnapshot(in *inboundStream) {
	err := p.readSnapshot(in)
	if err == nil {
		p.snapshotsReceived.Add(1)
		if err := in.send(&frame{kind: kindSnapshotAck}); err != nil {
			p.log.Warn().Err(err).Msg("snapshot received, but the acknowledgement could not be sent")
		}
		return
	}
	p.snapshotsFailed.Add(1)
	p.log.Warn().Err(err).Msg("failed to receive a snapshot")
	if asRejection(p.id, err) == nil {
		err = rejectionf(RejectedFailed, "%v", err)
	}
	in.sendError(err)
	in.linger(p.t.cfg.HandshakeTimeout)
}

func (p *peer) readSnapshot(in *inboundStream) error {
	if err := in.conn.setReadTimeout(p.t.cfg.SnapshotStallTimeout); err != nil {
		return err
	}
	r := &snapshotReader{peer: p, in: in, sum: crc32.New(castagnoli)}
	if err := r.receive(); err != nil {
		return err
	}
	if r.frame.kind != kindSnapshotHeader {
		return rejectionf(RejectedMessage, "a snapshot must start with a header, got message kind %d", r.frame.kind)
	}
	group, msg := r.frame.group, r.frame.msg
	if err := p.checkMessage(msg); err != nil {
		return err
	}
	if msg.GetType() != raftpb.MsgSnap {
		return rejectionf(RejectedMessage, "a snapshot header has the unexpected type %v", msg.GetType())
	}
	if !p.beginSnapshot(p.receivingSnapshots, group) {
		return rejectionf(RejectedBusy, "already receiving a snapshot of group %v from node %v", group, p.id)
	}
	defer p.endSnapshot(p.receivingSnapshots, group)
	if !p.t.acquireSnapshotSlot() {
		return rejectionf(RejectedBusy, "node %v is already receiving %d snapshots", p.t.self.Node, p.t.cfg.MaxSnapshots)
	}
	defer p.t.releaseSnapshotSlot()
	var err error
	if panicked := p.t.callWithRecover(p.id, func() { err = p.t.receiver.ReceiveSnapshot(group, p.id, msg, r) }); panicked != nil {
		return panicked
	}
	if err != nil {
		return err
	}
	// A receiver that knows where its snapshot ends need not read up to io.EOF.
	if n, err := io.ReadFull(r, make([]byte, 1)); err != io.EOF {
		return fmt.Errorf("transport: the receiver accepted a snapshot of Raft group %v without reading its last %d bytes (%v)",
			group, n, err)
	}
	return nil
}

func (t *Transport) acquireSnapshotSlot() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.incomingSnapshots >= t.cfg.MaxSnapshots {
		return false
	}
	t.incomingSnapshots++
	return true
}

func (t *Transport) releaseSnapshotSlot() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.incomingSnapshots--
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// snapshotReader reads the content of an incoming snapshot from the network.
type snapshotReader struct {
	peer  *peer
	in    *inboundStream
	frame frame
	rest  []byte // the unread part of the current chunk
	total uint64
	sum   hash.Hash32
	err   error // once set, returned by all further reads
}

func (r *snapshotReader) Read(p []byte) (int, error) {
	for len(r.rest) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		r.err = r.next()
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// next receives the next chunk. At the trailer, it verifies the length and checksum and returns io.EOF.
func (r *snapshotReader) next() error {
	if err := r.receive(); err != nil {
		return err
	}
	data := r.frame.data
	switch r.frame.kind {
	case kindSnapshotChunk:
		r.total += uint64(len(data))
		_, _ = r.sum.Write(data)
		r.rest = data
		return nil
	case kindSnapshotEnd:
		// No more data is expected, so disable the read timeout, however long the Receiver takes.
		if err := r.in.conn.setReadTimeout(0); err != nil {
			return err
		}
		if len(data) != 12 {
			return rejectionf(RejectedMessage, "%w: the trailer has %d bytes, expected 12", ErrAborted, len(data))
		}
		length, sum := binary.BigEndian.Uint64(data), binary.BigEndian.Uint32(data[8:])
		if length != r.total || sum != r.sum.Sum32() {
			return rejectionf(RejectedMessage, "%w: received %d bytes with checksum %08x, but %d bytes with checksum %08x were sent",
				ErrAborted, r.total, r.sum.Sum32(), length, sum)
		}
		return io.EOF
	default:
		return rejectionf(RejectedMessage, "unexpected message kind %d in a snapshot", r.frame.kind)
	}
}

// receive reads the next frame of a snapshot. The end of the stream is an error here, because the trailer is missing.
func (r *snapshotReader) receive() error {
	err := r.in.receive(&r.frame)
	if err == nil {
		return nil
	}
	if refused := asRejection(r.peer.id, err); refused != nil {
		return fmt.Errorf("%w by its sender: %s", ErrAborted, refused.Text)
	}
	if cause := r.in.conn.failureCause(); cause != nil {
		if errors.Is(cause, io.EOF) {
			cause = io.ErrUnexpectedEOF // io.EOF would tell the reader that the snapshot is complete
		}
		return fmt.Errorf("%w: connection lost: %w", ErrAborted, cause)
	}
	return fmt.Errorf("%w: %v", ErrAborted, err)
}

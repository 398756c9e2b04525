package transport

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/conch-lock/conch/raftnode"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// The RPC methods between nodes. Each is a DRPC stream that starts with a hello from the dialing node and a welcome from the
// accepting node; see handshake.go. A node rejects an unknown method before it reads the hello.
const (
	rpcMessages = "/conch.peer.v1.Peer/Messages" // carries Raft messages, payloads and pings; the peer returns pongs
	rpcBulk     = "/conch.peer.v1.Peer/Bulk"     // like rpcMessages, for large messages; dialed only if the peer's welcome offers it
	rpcStripe   = "/conch.peer.v1.Peer/Stripe"   // carries fragments for an rpcBulk stream
	rpcSnapshot = "/conch.peer.v1.Peer/Snapshot" // carries a snapshot's header, chunks and trailer; the peer returns the result
	rpcAsk      = "/conch.peer.v1.Peer/Ask"      // carries one request and its response
)

// frameKind is the first byte of every DRPC message between nodes. Integers are big-endian unless they are called varints. The
// values are append-only; a change that old nodes cannot read increments protocolVersion.
type frameKind byte

const (
	kindHello          frameKind = 1  // see handshake.go
	kindWelcome        frameKind = 2  // see handshake.go
	kindRaft           frameKind = 3  // varint group, raftpb.Message
	kindApp            frameKind = 4  // varint group, payload
	kindPing           frameKind = 5  // bytes that the peer echoes: a time of 8 bytes, or a marker (see router.go)
	kindPong           frameKind = 6  // the bytes of the ping; empty in a keep-alive (see liveness.go)
	kindSnapshotHeader frameKind = 7  // varint group, raftpb.Message: announces a snapshot
	kindSnapshotChunk  frameKind = 8  // bytes of a snapshot
	kindSnapshotEnd    frameKind = 9  // 8 bytes length, 4 bytes CRC32C of all chunks
	kindSnapshotAck    frameKind = 10 // empty; the snapshot was accepted (a failure is a DRPC error)

	// These kinds may appear only in an rpcAsk stream.
	kindAskRequest  frameKind = 11 // varint group, request
	kindAskResponse frameKind = 12 // varint group, response

	// These kinds may appear only in rpcBulk and rpcStripe streams; see stripes.go.
	kindStripeHeader frameKind = 13
	kindFragment     frameKind = 14 // a part of an encoded frame
	kindLastFragment frameKind = 15 // the last part of an encoded frame
)

// frame is one DRPC message between nodes, and one item of a send queue.
type frame struct {
	kind       frameKind
	group      raftnode.GroupID
	msg        *raftpb.Message // set for kindRaft and kindSnapshotHeader
	data       []byte          // the content of all other kinds
	queueBytes int             // the estimated size, which counts against the queue's limit
}

// minWireSize returns a cheap lower bound of the frame's encoded size.
func (f *frame) minWireSize() int {
	n := 1 + len(f.data)
	for _, e := range f.msg.GetEntries() {
		n += len(e.GetData())
	}
	return n
}

// sizeError reports a message that was too large to write. The stream remains usable.
type sizeError struct{ size, max int }

func (e *sizeError) Error() string {
	return fmt.Sprintf("message too large: %d bytes (limit %d)", e.size, e.max)
}

func (e *sizeError) Unwrap() error { return ErrTooLarge }

// codec encodes and decodes frames.
type codec struct {
	maxMessageBytes int
}

// encode appends the bytes of a frame to buf.
func (c *codec) encode(buf []byte, f *frame) ([]byte, error) {
	start := len(buf)
	buf = append(buf, byte(f.kind))
	switch f.kind {
	case kindRaft, kindSnapshotHeader:
		buf = binary.AppendUvarint(buf, uint64(f.group))
		var err error
		buf, err = (proto.MarshalOptions{}).MarshalAppend(buf, f.msg)
		if err != nil {
			return nil, fmt.Errorf("transport: cannot encode a Raft message: %w", err)
		}
	case kindApp, kindAskRequest, kindAskResponse:
		buf = binary.AppendUvarint(buf, uint64(f.group))
		buf = append(buf, f.data...)
	default:
		buf = append(buf, f.data...)
	}
	if n := len(buf) - start; n > c.maxMessageBytes {
		return nil, &sizeError{size: n, max: c.maxMessageBytes}
	}
	return buf, nil
}

var errTruncated = errors.New("transport: truncated message")

// decode decodes buf into f, and does not retain buf. It reuses f.data, except for payloads, which are allocated because the
// Receiver takes ownership.
func (c *codec) decode(buf []byte, f *frame) error {
	if len(buf) == 0 {
		return errTruncated
	}
	f.kind, f.group, f.msg, f.data = frameKind(buf[0]), 0, nil, f.data[:0]
	buf = buf[1:]
	switch f.kind {
	case kindRaft, kindSnapshotHeader, kindApp, kindAskRequest, kindAskResponse:
		group, n := binary.Uvarint(buf)
		if n <= 0 {
			return errTruncated
		}
		f.group, buf = raftnode.GroupID(group), buf[n:]
		if f.kind != kindRaft && f.kind != kindSnapshotHeader {
			f.data = append([]byte(nil), buf...)
			return nil
		}
		if err := checkRaftEncoding(buf); err != nil {
			return err
		}
		f.msg = new(raftpb.Message)
		if err := proto.Unmarshal(buf, f.msg); err != nil {
			return fmt.Errorf("transport: cannot decode a Raft message: %w", err)
		}
		return nil
	case kindHello, kindWelcome, kindPing, kindPong, kindSnapshotChunk, kindSnapshotEnd, kindSnapshotAck, kindStripeHeader:
		f.data = append(f.data, buf...)
		return nil
	default:
		return fmt.Errorf("transport: unknown message kind %d", f.kind)
	}
}

// maxEntries limits the entries in one message, because a decoded entry takes much more memory than its minimum of two bytes on
// the wire. A leader sends at most 256 KiB of entries, each at least 4 bytes long.
const maxEntries = 64 << 10

// Fields of raftpb.Message.
const (
	fieldEntries   = 7
	fieldResponses = 14
)

// checkRaftEncoding rejects an encoded Raft message that is malformed, has too many entries or contains nested messages, which
// no node sends.
func checkRaftEncoding(b []byte) error {
	entries := 0
	for len(b) > 0 {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return fmt.Errorf("transport: cannot decode a Raft message: %w", protowire.ParseError(n))
		}
		b = b[n:]
		n = protowire.ConsumeFieldValue(number, kind, b)
		if n < 0 {
			return fmt.Errorf("transport: cannot decode a Raft message: %w", protowire.ParseError(n))
		}
		b = b[n:]
		switch {
		case number == fieldEntries:
			entries++
		case number == fieldResponses:
			return errors.New("transport: invalid Raft message: it contains other messages")
		}
		if entries > maxEntries {
			return fmt.Errorf("transport: raft message has more than %d entries", maxEntries)
		}
	}
	return nil
}

// estimateSize cheaply estimates a message's encoded size, mainly from its entries, which make up nearly all of a large message.
func estimateSize(m *raftpb.Message) int {
	n := 64 + len(m.GetContext())
	for _, e := range m.GetEntries() {
		n += 32 + len(e.GetData())
	}
	if s := m.GetSnapshot(); s != nil {
		n += len(s.GetData())
	}
	return n
}

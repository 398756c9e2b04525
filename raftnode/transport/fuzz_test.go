package transport

import (
	"bytes"
	"encoding/binary"
	"runtime"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// allocatedBytes returns the number of bytes that f allocates.
func allocatedBytes(f func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}

// seedFrames returns an encoded frame for each kind of message between nodes.
func seedFrames(tb testing.TB) [][]byte {
	c := &codec{maxMessageBytes: maxMessageBytes}
	var list [][]byte
	for _, f := range []frame{
		{kind: kindHello, data: hello{version: protocolVersion, cluster: testCluster, from: 1, to: 2, directory: 3}.encode()},
		{kind: kindWelcome, data: []byte(helloMagic + "\x00\x01")},
		{kind: kindRaft, group: 1, msg: heartbeatMessage(1, 2, 7)},
		{kind: kindRaft, group: 1, msg: appendMessage(1, 2, 7, []byte("payload"))},
		{kind: kindApp, group: 300, data: []byte("payload")},
		{kind: kindPing, data: make([]byte, 8)},
		{kind: kindSnapshotHeader, group: 1, msg: snapshotMessage(1, 2, 42)},
		{kind: kindSnapshotChunk, data: []byte("chunk")},
		{kind: kindSnapshotEnd, data: make([]byte, 12)},
		{kind: kindSnapshotAck},
		*stripeHeader{id: 7, number: 3}.frame(),
	} {
		b, err := c.encode(nil, &f)
		if err != nil {
			tb.Fatal(err)
		}
		list = append(list, b)
	}
	return list
}

// FuzzFrame checks that bytes from a peer either fail to decode, or decode to a message that survives re-encoding. Decoding must use
// memory in proportion to the input.
func FuzzFrame(f *testing.F) {
	for _, b := range seedFrames(f) {
		if err := (&codec{maxMessageBytes: maxMessageBytes}).decode(b, new(frame)); err != nil {
			f.Fatalf("decode rejected a valid seed: %v", err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		c := &codec{maxMessageBytes: maxMessageBytes}
		var got frame
		var err error
		if n := allocatedBytes(func() { err = c.decode(b, &got) }); n > 128*len(b)+64<<10 {
			t.Fatalf("decoding %d bytes allocated %d bytes, want at most %d", len(b), n, 128*len(b)+64<<10)
		}
		_, _ = decodeHello(&got)
		if err != nil {
			return
		}
		again, err := c.encode(nil, &got)
		if err != nil {
			t.Fatal(err)
		}
		var twice frame
		if err := c.decode(again, &twice); err != nil {
			t.Fatalf("%x was re-encoded as %x, which does not decode: %v", b, again, err)
		}
		if got.kind != twice.kind || got.group != twice.group {
			t.Fatalf("%x has kind %d and group %v after re-encoding, want %d and %v", b, twice.kind, twice.group, got.kind, got.group)
		}
		if !bytes.Equal(got.data, twice.data) {
			t.Fatalf("%x has the data %x after re-encoding, want %x", b, twice.data, got.data)
		}
		if !proto.Equal(got.msg, twice.msg) {
			t.Fatalf("%x has the message %v after re-encoding, want %v", b, twice.msg, got.msg)
		}
	})
}

// TestMessagesThatNeedTooMuchMemoryAreRejected checks that a message that would need far more memory than its encoded size is rejected
// before decoding, and that a leader's normal messages are accepted.
func TestMessagesThatNeedTooMuchMemoryAreRejected(t *testing.T) {
	fields := (&raftpb.Message{}).ProtoReflect().Descriptor().Fields()
	if fields.ByNumber(fieldEntries).Name() != "entries" || fields.ByNumber(fieldResponses).Name() != "responses" {
		t.Fatalf("the fields %d and %d of raftpb.Message are %v and %v, want entries and responses",
			fieldEntries, fieldResponses, fields.ByNumber(fieldEntries), fields.ByNumber(fieldResponses))
	}
	c := &codec{maxMessageBytes: maxMessageBytes}
	header := binary.AppendUvarint([]byte{byte(kindRaft)}, 1)
	nested := []byte{}
	for range 20_000 {
		nested = append(binary.AppendUvarint([]byte{fieldResponses<<3 | 2}, uint64(len(nested))), nested...)
	}
	for name, x := range map[string]struct {
		body []byte
		want string
	}{
		"entries without anything": {bytes.Repeat([]byte{fieldEntries<<3 | 2, 0}, 4<<20-2), "more than 65536 entries"},
		"messages within":          {nested, "contains other messages"},
		"half a field":             {[]byte{fieldEntries<<3 | 2, 5}, "unexpected EOF"},
	} {
		var err error
		n := allocatedBytes(func() { err = c.decode(append(bytes.Clone(header), x.body...), &frame{}) })
		if err == nil || !strings.Contains(err.Error(), x.want) {
			t.Errorf("%s: decode = %v, want an error that contains %q", name, err, x.want)
		}
		if n > len(x.body)+1<<20 {
			t.Errorf("%s: decode allocated %d bytes, want at most %d", name, n, len(x.body)+1<<20)
		}
	}
	full := &raftpb.Message{Type: raftpb.MsgApp.Enum()}
	for i := range uint64(maxEntries) {
		full.Entries = append(full.Entries, &raftpb.Entry{Term: proto.Uint64(1), Index: new(i)})
	}
	b, err := c.encode(nil, &frame{kind: kindRaft, group: 1, msg: full})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.decode(b, &frame{}); err != nil {
		t.Errorf("decode rejected a message with the maximum number of entries: %v", err)
	}
}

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
			f.Fatalf("the valid seed: %v", err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		c := &codec{maxMessageBytes: maxMessageBytes}
		var got frame
		var err error
		if n := allocatedBytes(func() { err = c.decode(b, &got) }); n > 128*len(b)+64<<10 {
			t.Fatalf("%d bytes took %d", len(b), n)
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
			t.Fatalf("%x became %x: %v", b, again, err)
		}
		if got.kind != twice.kind || got.group != twice.group || !bytes.Equal(got.data, twice.data) || !proto.Equal(got.msg, twice.msg) {
			t.Fatalf("%x became %x", b, again)
		}
	})
}

// TestLargeMessagesAreMeasured checks that a message that would need far more memory than its encoded size is rejected before
// decoding, and that a leader's normal messages are accepted.
func TestLargeMessagesAreMeasured(t *testing.T) {
	fields := (&raftpb.Message{}).ProtoReflect().Descriptor().Fields()
	if fields.ByNumber(fieldEntries).Name() != "entries" || fields.ByNumber(fieldResponses).Name() != "responses" {
		t.Fatal("the fields of a message have other numbers")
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
		if err == nil || !strings.Contains(err.Error(), x.want) || n > len(x.body)+1<<20 {
			t.Errorf("%s: %v, and %d bytes", name, err, n)
		}
	}
	full := &raftpb.Message{Type: raftpb.MsgApp.Enum()}
	for i := range uint64(maxEntries) {
		full.Entries = append(full.Entries, &raftpb.Entry{Term: proto.Uint64(1), Index: proto.Uint64(i)})
	}
	b, err := c.encode(nil, &frame{kind: kindRaft, group: 1, msg: full})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.decode(b, &frame{}); err != nil {
		t.Errorf("the most that a leader sends: %v", err)
	}
}

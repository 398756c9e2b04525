package httpjson

import (
	"bytes"
	"errors"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/api"
)

// chunkRecorder records the size of the largest write.
type chunkRecorder struct {
	bytes.Buffer
	largest int
}

func (w *chunkRecorder) Write(p []byte) (int, error) {
	w.largest = max(w.largest, len(p))
	return w.Buffer.Write(p)
}

// TestJSONRoundTripsAsOneLineInSmallChunks checks that messages of all sizes survive a round trip, and are written as one line in
// small chunks.
func TestJSONRoundTripsAsOneLineInSmallChunks(t *testing.T) {
	kv := func(value byte, size int) *api.KeyValue {
		return &api.KeyValue{Key: []byte("k\n\"\\\x01"), Value: bytes.Repeat([]byte{value}, size), ModRevision: 7}
	}
	list := &api.RangeResponse{More: true, Count: 1 << 40, Revision: 3}
	for range 100 {
		list.Kvs = append(list.Kvs, kv('v', 5000), kv(255, 3000))
	}
	for _, m := range []proto.Message{
		&api.RangeResponse{}, &api.RangeResponse{Kvs: []*api.KeyValue{{}, kv(1, 1)}}, list,
		&api.TxnResponse{Succeeded: true, Results: []*api.OpResult{
			{Result: &api.OpResult_Range{Range: list}}, {Result: &api.OpResult_Put{Put: &api.PutResult{Prev: kv('"', 200_000)}}}, {},
		}},
		&api.SessionInfo{
			Labels: map[string]string{"b": "\u2028", "a": ""},
			Keys:   [][]byte{[]byte("text"), {255}},
			Locks:  []string{"a", "ü"},
		},
		&api.LockInfo{Mode: api.Mode_SHARED, WaiterCount: 3},
		&api.ElectionInfo{Candidates: []*api.Candidate{{Priority: -5, Effective: 7}}},
	} {
		checkRoundTrip(t, m)
		var out chunkRecorder
		if err := WithText.Write(&out, m); err != nil {
			t.Errorf("writing %T failed: %v", m, err)
		}
		if bytes.ContainsRune(out.Bytes(), '\n') {
			t.Errorf("the JSON of %T contains a newline, want one line", m)
		}
		if out.largest > chunkSize {
			t.Errorf("%T was written with a chunk of %d bytes, want at most %d", m, out.largest, chunkSize)
		}
	}
}

// checkRoundTrip fails unless protojson decodes both formats of msg to an equal message.
func checkRoundTrip(t *testing.T, msg proto.Message) {
	t.Helper()
	for _, format := range []JSON{Plain, WithText} {
		var out bytes.Buffer
		err := format.Write(&out, msg)
		body := out.Bytes()
		if err == nil && format.Text {
			body, err = TextToBase64(body, msg)
		}
		got := msg.ProtoReflect().New().Interface()
		err = errors.Join(err, protojson.Unmarshal(body, got))
		if err != nil || !proto.Equal(got, msg) {
			t.Errorf("the JSON round trip of %T (Text = %t) returned the error %v and proto.Equal = %t, want no error and true",
				msg, format.Text, err, proto.Equal(got, msg))
		}
	}
}

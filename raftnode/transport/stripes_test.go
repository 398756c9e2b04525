package transport

import (
	"bytes"
	"context"
	"testing"

	"storj.io/drpc/drpcwire"

	"github.com/conch-lock/conch/internal/wire"
)

// stripedBuffers returns a bulk stream with one stripe. Each of the two reads what it has written to its buffer.
func stripedBuffers(maxBytes int) *frameStream {
	var streams [2]*frameStream
	for i := range streams {
		buffer, c := &bytes.Buffer{}, &conn{}
		c.ctx, c.fail = context.WithCancelCause(context.Background())
		streams[i] = &frameStream{conn: c, codec: &codec{maxBytes}, in: wire.NewReader(buffer, 1<<20), out: wire.NewWriter(buffer)}
		streams[i].in.ExpectResponses()
		streams[i].out.SetCall(1)
	}
	streams[0].stripes = streams[1:]
	return streams[0]
}

func TestFramesFragmentedOverParallelConnectionsArriveUnchanged(t *testing.T) {
	const overhead = 2 // the kind and the group
	bulk := stripedBuffers(maxMessageBytes)
	sizes := []int{10, fragmentBytes, fragmentBytes + 1, 2 * fragmentBytes, 2*fragmentBytes + 1, 7 * fragmentBytes, 10}
	for _, encodedBytes := range sizes {
		want := largeEntry[:encodedBytes-overhead]
		if err := bulk.send(&frame{kind: kindApp, group: 1, data: want}); err != nil {
			t.Fatal(err)
		}
		var got frame
		if err := bulk.receive(&got); err != nil {
			t.Fatalf("receiving a frame of %d bytes failed: %v", encodedBytes, err)
		}
		if !bytes.Equal(got.data, want) {
			t.Errorf("the %d frame bytes that arrived differ from the %d bytes sent, want them equal", len(got.data), len(want))
		}
	}
}

// FuzzFragments checks that no sequence of fragments makes a frame that exceeds the size limit.
func FuzzFragments(f *testing.F) {
	const limit = 16
	first, last := []byte{byte(kindFragment), byte(kindApp), 1}, []byte{byte(kindLastFragment), 'x'}
	f.Add(first, last, []byte{})
	f.Add(first, append([]byte{byte(kindFragment)}, make([]byte, limit)...), last)
	f.Add(first, []byte{}, last)
	f.Fuzz(func(t *testing.T, a, b, c []byte) {
		bulk := stripedBuffers(limit)
		for i, fragment := range [][]byte{a, b, c} {
			stream := bulk.streamForFragment(i)
			stream.out.Add(drpcwire.KindMessage, fragment)
			if err := stream.flush(); err != nil {
				t.Fatal(err)
			}
		}
		var got frame
		if err := bulk.receive(&got); err == nil && len(got.data) > max(limit, len(a)) {
			t.Errorf("receive returned a frame with %d bytes, want at most %d", len(got.data), max(limit, len(a)))
		}
	})
}

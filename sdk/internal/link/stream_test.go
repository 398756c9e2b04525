package link

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"storj.io/drpc/drpcerr"
	"storj.io/drpc/drpcwire"

	"github.com/conch-lock/conch/api"
)

// TestChunkedMessageArrivesUnchanged checks that a message that is split into several chunks arrives unchanged.
func TestChunkedMessageArrivesUnchanged(t *testing.T) {
	w, far := newStreamPair(t)
	for _, n := range []int{0, 1, 64<<10 - 20, 64 << 10, 300 << 10, 1 << 20, 5} {
		value := strings.Repeat("x", n)
		sent := make(chan struct{})
		go func() {
			defer close(sent)
			err := w.send(&api.ClientFrames{
				Requests: []*api.Request{{Id: uint64(n) + 1, Op: &api.Request_Hello{Hello: &api.Hello{Client: value}}}},
			})
			if err != nil {
				t.Error(err)
			}
		}()
		for {
			packet, err := far.ReadPacket()
			if err != nil {
				t.Fatal(err)
			}
			if packet.Kind == drpcwire.KindInvoke {
				if string(packet.Data) != streamMethod {
					t.Errorf("the stream invoked the method %q, want %q", packet.Data, streamMethod)
				}
				continue
			}
			var got api.ClientFrames
			if err := got.UnmarshalVT(packet.Data); err != nil {
				t.Fatal(err)
			}
			if r := got.GetRequests()[0]; r.GetId() != uint64(n)+1 || r.GetHello().GetClient() != value {
				t.Errorf("got request %d with %d bytes, want request %d with the %d bytes sent",
					r.GetId(), len(r.GetHello().GetClient()), n+1, n)
			}
			break
		}
		<-sent
	}
}

// newStreamPair is a stream, and what its other end reads.
func newStreamPair(t *testing.T) (*stream, *drpcwire.Reader) {
	near, far := net.Pipe()
	t.Cleanup(func() { _, _ = near.Close(), far.Close() })
	head := io.MultiReader(&header{conn: far}, far)
	return newStream(near, api.NewShapes()), drpcwire.NewReader(head)
}

// header takes the header off a connection.
type header struct {
	conn net.Conn
	off  bool
}

func (h *header) Read([]byte) (int, error) {
	if h.off {
		return 0, io.EOF
	}
	h.off = true
	b := make([]byte, 8)
	if _, err := io.ReadFull(h.conn, b); err != nil || string(b) != "DRPC!!!1" {
		return 0, errors.New("no header")
	}
	return 0, io.EOF
}

// TestStreamSkipsUnknownControlPacketsAndEndsOnErrorOrClose checks which packets end a stream, and which packets are skipped.
func TestStreamSkipsUnknownControlPacketsAndEndsOnErrorOrClose(t *testing.T) {
	message, err := (&api.ServerFrames{Responses: []*api.Response{{Id: 9}}}).MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	refusal := drpcwire.MarshalError(drpcerr.WithCode(errors.New("stopping"), uint64(api.Code_UNAVAILABLE)))
	type packet = drpcwire.Packet
	for name, tt := range map[string]struct {
		packets []packet
		fine    bool
		is      error
		code    api.Code
	}{
		"message":          {packets: []packet{{Kind: drpcwire.KindMessage, Data: message}}, fine: true},
		"unknown, control": {packets: []packet{{Kind: 40, Control: true}, {Kind: drpcwire.KindMessage, Data: message}}, fine: true},
		"unknown":          {packets: []packet{{Kind: 40}, {Kind: drpcwire.KindMessage, Data: message}}},
		"other stream":     {packets: []packet{{ID: drpcwire.ID{Stream: 2}, Kind: drpcwire.KindMessage, Data: message}}},
		"garbage":          {packets: []packet{{Kind: drpcwire.KindMessage, Data: []byte{0xff, 0xff}}}},
		"too large":        {packets: []packet{{Kind: drpcwire.KindMessage, Data: make([]byte, maxMessageBytes+1)}}},
		"error":            {packets: []packet{{Kind: drpcwire.KindError, Data: refusal}}, code: api.Code_UNAVAILABLE},
		"close":            {packets: []packet{{Kind: drpcwire.KindClose}}, is: io.EOF},
		"close send":       {packets: []packet{{Kind: drpcwire.KindCloseSend}}, is: io.EOF},
		"cancel":           {packets: []packet{{Kind: drpcwire.KindCancel, Control: true}}, is: context.Canceled},
		"nothing":          {is: io.EOF},
	} {
		t.Run(name, func(t *testing.T) {
			near, far := net.Pipe()
			defer near.Close()
			go func() {
				defer far.Close()
				out := drpcwire.NewWriter(far, 0)
				for i, p := range tt.packets {
					p.ID.Stream, p.ID.Message = max(p.ID.Stream, 1), uint64(i)+1
					if out.WritePacket(p) != nil {
						return
					}
				}
				_ = out.Flush()
			}()
			frames, err := newStream(near, api.NewShapes()).receive()
			switch {
			case tt.fine:
				if err != nil {
					t.Fatalf("receive returned the error %v, want the message and no error", err)
				}
				if got := frames.GetResponses(); len(got) != 1 || got[0].GetId() != 9 {
					t.Errorf("received the responses %v, want one with ID 9", got)
				}
			case err == nil:
				t.Errorf("receive returned the frames {%v} and no error, want an error", frames)
			case tt.is != nil && !errors.Is(err, tt.is):
				t.Errorf("the stream ended with %v, want %v", err, tt.is)
			case tt.code != 0 && drpcerr.Code(err) != uint64(tt.code):
				t.Errorf("the stream ended with %v and code %d, want code %d", err, drpcerr.Code(err), tt.code)
			}
		})
	}
}

// TestDecodeRejectsOversizedDeeplyNestedAndMalformedFrames checks that a message is rejected before decoding if it would need far more
// memory or stack than its encoded size.
func TestDecodeRejectsOversizedDeeplyNestedAndMalformedFrames(t *testing.T) {
	result := &api.OpResult{}
	for range api.MaxNesting {
		result = &api.OpResult{Result: &api.OpResult_Txn{Txn: &api.TxnResponse{Results: []*api.OpResult{result, {
			Result: &api.OpResult_Range{Range: &api.RangeResponse{Kvs: []*api.KeyValue{{Value: make([]byte, 1024)}}}},
		}}}}}
	}
	deep, err := (&api.ServerFrames{Responses: []*api.Response{{Result: &api.Response_Txn{Txn: result.GetTxn()}}}}).MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	shapes := api.NewShapes()
	if err := decode(shapes, []byte{0x0a, 0}, new(api.ServerFrames)); err != nil {
		t.Fatalf("decoding a valid frame with one response returned %v, want no error", err)
	}
	for want, b := range map[string][]byte{
		"parts, which is the limit": bytes.Repeat([]byte{0x0a, 0}, 2<<20-1),
		"deep, which is the limit":  deep,
		"cannot be read":            bytes.Repeat([]byte{0xff}, 1000),
	} {
		if err := decode(shapes, b, new(api.ServerFrames)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("decode returned %v, want an error that says %q", err, want)
		}
	}
}

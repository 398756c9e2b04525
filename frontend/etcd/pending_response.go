package etcd

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conch-lock/conch/coordinator"
)

// pendingResponse is the response to a unary call until the client has read it. To save memory, only the encoded form of each
// part is kept.
type pendingResponse struct {
	// encodedParts are sent before remainder. Protobuf merges concatenated messages of one type, so the client sees their
	// repeated fields as one list.
	encodedParts [][]byte
	remainder    proto.Message
	// reservation counts the response against the node's response memory budget until the client has read it.
	reservation *coordinator.Reading
	conn        *trackedConn
}

type pendingResponseKey struct{}

// pendingResponseFrom returns the response that the call of ctx is building.
func pendingResponseFrom(ctx context.Context) *pendingResponse {
	return ctx.Value(pendingResponseKey{}).(*pendingResponse)
}

// beginResponse creates the pending response of a call, and stores it in the returned context.
func (n *server) beginResponse(ctx context.Context) (context.Context, *pendingResponse) {
	o := &pendingResponse{}
	ctx, o.reservation = n.local.Reading(ctx, callerOf(ctx))
	return context.WithValue(ctx, pendingResponseKey{}, o), o
}

// appendPart encodes m and appends it to the response. It keeps no reference to m.
func (o *pendingResponse) appendPart(m proto.Message) error {
	return coordinator.Encoding(func() error {
		b, err := proto.Marshal(m)
		if err == nil {
			o.encodedParts = append(o.encodedParts, b)
		}
		return err
	})
}

// interceptGRPCUnary wraps interceptUnary for calls over gRPC, so that a response counts against the memory budget until it is
// written.
func (n *server) interceptGRPCUnary(ctx context.Context, q any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	ctx, o := n.beginResponse(ctx)
	resp, err := n.interceptUnary(ctx, q, info, handler)
	if err != nil || (len(o.encodedParts) == 0 && o.reservation.Bytes() == 0) {
		o.reservation.End()
		return resp, err
	}
	p, _ := peer.FromContext(ctx) // every gRPC call has a peer
	o.remainder, o.conn = resp.(proto.Message), p.AuthInfo.(connAuthInfo).tracked
	return o, nil
}

// writeJSON writes the response as JSON, one part at a time. All parts must contain the same repeated field and nothing else.
func (o *pendingResponse) writeJSON(w io.Writer) error {
	if len(o.encodedParts) == 0 {
		return jsonEncoding.Write(w, o.remainder)
	}
	return jsonEncoding.InParts(w, func(out *coordinator.JSONWriter) error {
		for i, b := range o.encodedParts {
			part := o.remainder.ProtoReflect().New()
			if err := proto.Unmarshal(b, part.Interface()); err != nil {
				return err
			}
			part.Range(func(f protoreflect.FieldDescriptor, list protoreflect.Value) bool {
				if i == 0 {
					_, _ = fmt.Fprintf(out, "{%q:[", jsonEncoding.Name(f)) // a write error is returned by the final Write
				}
				out.List(list.List(), i == 0)
				return true
			})
			o.encodedParts[i] = nil
			o.reservation.Read(len(b))
		}
		_, err := out.Write(append([]byte("],"), encodeJSON(o.remainder)[1:]...))
		return err
	})
}

// encode returns the response as buffers for gRPC. Each buffer's memory is released when gRPC has written it.
func (o *pendingResponse) encode() (mem.BufferSlice, error) {
	if err := o.appendPart(o.remainder); err != nil {
		o.reservation.End()
		return nil, err
	}
	size := 0
	for _, p := range o.encodedParts {
		size += len(p)
	}
	o.reservation.Read(o.reservation.Bytes() - size) // release the memory that was only needed to build the response
	o.conn.trackResponse(o.reservation)
	out := make(mem.BufferSlice, 0, len(o.encodedParts))
	for i, p := range o.encodedParts {
		for len(p) > 0 {
			n := min(len(p), writeChunkBytes)
			piece := p[:n:n]
			p = p[n:]
			if mem.IsBelowBufferPoolingThreshold(n) { // gRPC does not report when it frees a buffer this small
				o.reservation.Read(n)
			}
			out = append(out, mem.NewBuffer(&piece, chunkReleaser{o, n}))
		}
		o.encodedParts[i] = nil
	}
	return out, nil
}

// writeChunkBytes is the size of the chunks in which a response is written and its memory is released.
const writeChunkBytes = 256 << 10

// chunkReleaser releases the reserved memory of a response chunk when gRPC has written the chunk. It implements
// [mem.BufferPool].
type chunkReleaser struct {
	response *pendingResponse
	bytes    int
}

// Get implements mem.BufferPool. It is never called, because no buffer is allocated from this pool.
func (chunkReleaser) Get(length int) *[]byte {
	b := make([]byte, length)
	return &b
}

// Put implements mem.BufferPool.
func (w chunkReleaser) Put(*[]byte) { w.response.conn.recordWrite(w.response.reservation, w.bytes) }

// trackedConn is a gRPC client connection that tracks its unwritten responses. HTTP/2 flow control lets a client stall a
// response forever, and the gRPC server drops the responses of a closed connection without releasing their buffers.
type trackedConn struct {
	net.Conn

	mu           sync.Mutex
	closed       bool
	lastProgress map[*coordinator.Reading]time.Time // when the client last read a part of each response
	stallTimer   *time.Timer
}

// stalledClientTimeout is how long a client may read nothing of a response before it is disconnected.
const stalledClientTimeout = 10 * time.Second

// trackResponse starts tracking a response that is about to be written.
func (l *trackedConn) trackResponse(r *coordinator.Reading) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		r.End()
		return
	}
	if l.lastProgress == nil {
		l.lastProgress = map[*coordinator.Reading]time.Time{}
	}
	l.lastProgress[r] = time.Now()
	if l.stallTimer == nil {
		l.stallTimer = time.AfterFunc(stalledClientTimeout, l.closeIfStalled)
	}
}

// recordWrite releases the memory of a response chunk that has been written, and records the progress.
func (l *trackedConn) recordWrite(r *coordinator.Reading, bytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return
	}
	r.Read(bytes)
	l.lastProgress[r] = time.Now()
	if r.Bytes() == 0 {
		delete(l.lastProgress, r)
	}
}

// closeIfStalled disconnects the client if a response has made no progress for stalledClientTimeout.
func (l *trackedConn) closeIfStalled() {
	l.mu.Lock()
	now, stuck := time.Now(), false
	for _, at := range l.lastProgress {
		stuck = stuck || now.Sub(at) >= stalledClientTimeout
	}
	l.stallTimer = nil
	if len(l.lastProgress) > 0 && !l.closed {
		l.stallTimer = time.AfterFunc(stalledClientTimeout, l.closeIfStalled)
	}
	l.mu.Unlock()
	if stuck {
		_ = l.Close()
	}
}

// Close implements net.Conn.
func (l *trackedConn) Close() error {
	l.mu.Lock()
	l.closed = true
	for r := range l.lastProgress {
		r.End()
	}
	l.lastProgress = nil
	l.mu.Unlock()
	return l.Conn.Close()
}

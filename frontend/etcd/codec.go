package etcd

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/encoding"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/mem"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend/etcd/queue"
)

// maxNestedMessages limits the number of messages nested in one request. The largest valid transaction fits with a margin.
const maxNestedMessages = 8192

// limitingCodec is gRPC's protobuf codec, but counts the nested messages of a request before decoding it, because a few encoded
// bytes can take a hundred bytes of memory.
type limitingCodec struct {
	encoding.CodecV2
	shapes *api.Shapes
}

func newCodec() limitingCodec {
	return limitingCodec{
		encoding.GetCodecV2("proto"), api.ShapesOf(pb.File_rpc_proto, queue.File_queue_proto, healthpb.File_grpc_health_v1_health_proto),
	}
}

// Marshal implements encoding.CodecV2.
func (c limitingCodec) Marshal(m any) (mem.BufferSlice, error) {
	if o, ok := m.(*pendingResponse); ok {
		return o.encode()
	}
	return c.CodecV2.Marshal(m)
}

// Unmarshal implements encoding.CodecV2.
func (c limitingCodec) Unmarshal(data mem.BufferSlice, m any) error {
	whole := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer whole.Free()
	if err := c.shapes.Measure(m, whole.ReadOnlyData(), maxNestedMessages); err != nil {
		return err
	}
	return c.CodecV2.Unmarshal(mem.BufferSlice{whole}, m)
}

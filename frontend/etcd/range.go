package etcd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/api"
)

// Size limits for a Range request without a key limit. The cell returns such a range in pages, but etcd clients expect the whole
// range in one response.
const (
	maxResponseBytes = 64 << 20 // total size of the key-value pairs in one response
	maxPageBytes     = 2 << 20  // size of one page from the cell
)

// Range reads keys.
func (k *kvServer) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	q, err := convertRange(r)
	if err != nil {
		return nil, err
	}
	for {
		resp, err := k.readRange(ctx, q)
		// The history may be compacted between two pages. If the client asked for the latest revision, start again.
		if errors.Is(err, rpctypes.ErrGRPCCompacted) && q.Revision == 0 && ctx.Err() == nil {
			continue
		}
		return resp, err
	}
}

func (k *kvServer) readRange(ctx context.Context, q *api.RangeRequest) (*pb.RangeResponse, error) {
	page, err := callCell[*api.RangeResponse](ctx, k.server, q)
	if err != nil {
		return nil, err
	}
	resp := rangeResponse(page)
	resp.Header = k.header(page.GetRevision())
	if !page.GetMore() || q.GetLimit() != 0 {
		return resp, nil
	}
	return resp, k.collectPages(ctx, q, page, resp)
}

// collectPages builds the response for a range that spans several pages. It keeps the key-value pairs in encoded form, to save
// memory. It fails if they exceed maxResponseBytes or the node's spare memory.
func (k *kvServer) collectPages(ctx context.Context, q *api.RangeRequest, first *api.RangeResponse, resp *pb.RangeResponse) error {
	o := pendingResponseFrom(ctx)
	o.reservation.End() // release the first page, which is read again below
	whole := first.SizeVT() / len(first.GetKvs()) * int(first.GetCount())
	if e := o.reservation.Reserve(ctx, min(whole+whole/8, maxResponseBytes)+2*maxPageBytes); e != nil {
		return k.errorForCaller(ctx, e)
	}
	// The cell returns pages in key order, so any other sort order is applied here.
	q = pinToRevision(q, first.GetRevision())
	order, descending := q.GetOrder(), q.GetDescending()
	sorted := order != api.Order_ORDER_KEY || descending
	q.Order, q.Descending = api.Order_ORDER_KEY, false
	keysOnly := q.GetKeysOnly()
	q.KeysOnly = keysOnly && order != api.Order_ORDER_VALUE
	resp.Kvs, resp.More = nil, false
	size := 0
	var list []*mvccpb.KeyValue
	err := k.forEachPage(ctx, q, func(page *api.RangeResponse) error {
		size += page.SizeVT()
		if ok, limit := o.reservation.MayGrowTo(ctx, size); !ok || size > maxResponseBytes {
			return rangeTooLargeError(limit)
		}
		if sorted {
			list = append(list, toEtcdKeyValues(page.GetKvs())...)
			return nil
		}
		return o.appendPart(&pb.RangeResponse{Kvs: toEtcdKeyValues(page.GetKvs())})
	})
	if err != nil {
		o.encodedParts = nil // Range may start again, and its response must not include these pages.
		return err
	}
	if !sorted {
		return nil
	}
	sortKeyValues(list, order, descending)
	if keysOnly {
		for _, kv := range list {
			kv.Value = nil
		}
	}
	for len(list) > 0 {
		n, size := 0, 0
		for ; n < len(list) && size < maxPageBytes; n++ {
			size += len(list[n].Key) + len(list[n].Value)
		}
		if err := o.appendPart(&pb.RangeResponse{Kvs: list[:n]}); err != nil {
			return err
		}
		clear(list[:n]) // let the garbage collector free the pairs that are now encoded
		list = list[n:]
	}
	return nil
}

// rangeTooLargeError rejects a range that does not fit into one response, on a node that has memory for spareBytes.
func rangeTooLargeError(spareBytes int) error {
	reason := ""
	if spareBytes < maxResponseBytes {
		reason = ", for which this node has memory"
	}
	return status.Errorf(codes.ResourceExhausted,
		"conch: the range exceeds the response limit of %d MiB%s: set a limit, and read it in pages",
		min(spareBytes, maxResponseBytes)>>20, reason)
}

// pinToRevision returns a copy of q for reading further pages. If q has no revision, the copy reads at the given revision.
func pinToRevision(q *api.RangeRequest, revision uint64) *api.RangeRequest {
	q = proto.CloneOf(q)
	if q.Revision == 0 {
		q.Revision = revision
	}
	q.Serializable = true // this node has already applied the revision
	return q
}

// forEachPage reads the whole range of q, and calls each for every page. q must have a fixed revision and ascending key order.
func (n *server) forEachPage(ctx context.Context, q *api.RangeRequest, each func(*api.RangeResponse) error) error {
	for {
		page, err := callCell[*api.RangeResponse](ctx, n, q)
		if err == nil {
			err = each(page)
		}
		if err != nil || !page.GetMore() {
			return err
		}
		q.Key, q.NoCount = nextPageKey(page), true
	}
}

// nextPageKey returns the smallest key after the last key of a page.
func nextPageKey(page *api.RangeResponse) []byte {
	last := page.GetKvs()[len(page.GetKvs())-1].GetKey()
	return append(bytes.Clone(last), 0)
}

// sortKeyValues sorts a list that is in key order. The sort is stable, so ties stay in key order.
func sortKeyValues(list []*mvccpb.KeyValue, order api.Order, descending bool) {
	by := map[api.Order]func(a, b *mvccpb.KeyValue) int{
		api.Order_ORDER_KEY:     func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Key, b.Key) },
		api.Order_ORDER_VERSION: func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.Version, b.Version) },
		api.Order_ORDER_CREATE:  func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) },
		api.Order_ORDER_MOD:     func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.ModRevision, b.ModRevision) },
		api.Order_ORDER_VALUE:   func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Value, b.Value) },
	}[order]
	slices.SortStableFunc(list, func(a, b *mvccpb.KeyValue) int {
		if descending {
			return by(b, a)
		}
		return by(a, b)
	})
}

// RangeStream reads keys, and sends one message for each page. Only the last message has the header and the count.
func (k *kvServer) RangeStream(r *pb.RangeRequest, s pb.KV_RangeStreamServer) error {
	q, err := convertRange(r)
	if err != nil {
		return err
	}
	if q.GetOrder() != api.Order_ORDER_KEY || q.GetDescending() || q.GetLimit() != 0 {
		return k.streamBufferedRange(r, s)
	}
	ctx, reading := k.local.Reading(s.Context(), callerOf(s.Context()))
	defer reading.End()
	first, err := callCell[*api.RangeResponse](ctx, k.server, q)
	if err != nil {
		return err
	}
	last := rangeResponse(first)
	if last.GetMore() {
		q = pinToRevision(q, first.GetRevision())
		q.Key, q.NoCount = nextPageKey(first), true
		err := k.forEachPage(ctx, q, func(page *api.RangeResponse) error {
			before := reading.Bytes() - page.SizeVT()
			err := s.Send(&pb.RangeStreamResponse{RangeResponse: &pb.RangeResponse{Kvs: last.GetKvs()}})
			reading.Read(before) // Send blocks until nearly all earlier messages are written, so release their memory
			last = rangeResponse(page)
			return err
		})
		if err != nil {
			return err
		}
	}
	last.Header, last.Count = k.header(first.GetRevision()), int64(first.GetCount())
	return s.Send(&pb.RangeStreamResponse{RangeResponse: last})
}

// streamBufferedRange streams a range that must be read completely before it is sent, such as a range that is not in key order.
func (k *kvServer) streamBufferedRange(r *pb.RangeRequest, s pb.KV_RangeStreamServer) error {
	ctx, o := k.beginResponse(s.Context())
	defer o.reservation.End()
	last, err := k.Range(ctx, r)
	for i := 0; i < len(o.encodedParts) && err == nil; i++ {
		part := &pb.RangeResponse{}
		err = proto.Unmarshal(o.encodedParts[i], part)
		if err == nil {
			err = s.Send(&pb.RangeStreamResponse{RangeResponse: part})
		}
		o.encodedParts[i] = nil
	}
	if err != nil {
		return err
	}
	return s.Send(&pb.RangeStreamResponse{RangeResponse: last})
}

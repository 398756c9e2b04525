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

// Bounds of ranges without a limit. The cell answers them in pages, and clients of etcd take
// an answer for the whole.
const (
	maxAnswer = 64 << 20 // bytes of the records in one answer
	maxPage   = 2 << 20  // and in a page of the cell
)

// errLongRange refuses a range that is too long for one answer.
var errLongRange = status.Errorf(codes.ResourceExhausted,
	"conch: the range exceeds the response limit of %d MiB: set a limit, and read it in pages", maxAnswer>>20)

// Range reads keys.
func (k *keys) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	q, err := rangeOf(r)
	if err != nil {
		return nil, err
	}
	for {
		answer, err := k.read(ctx, q)
		// The history may be compacted between two pages of the present.
		if errors.Is(err, rpctypes.ErrGRPCCompacted) && q.Revision == 0 && ctx.Err() == nil {
			continue
		}
		return answer, err
	}
}

func (k *keys) read(ctx context.Context, q *api.RangeRequest) (*pb.RangeResponse, error) {
	page, err := ask[*api.RangeResponse](ctx, k.node, q)
	if err != nil {
		return nil, err
	}
	answer := rangeResponse(page)
	answer.Header = k.header(page.GetRevision())
	if !page.GetMore() || q.GetLimit() != 0 {
		return answer, nil
	}
	return answer, k.gather(ctx, q, page, answer)
}

// gather makes the answer to a range of several pages. It keeps the records encoded, as they are sent.
func (k *keys) gather(ctx context.Context, q *api.RangeRequest, first *api.RangeResponse, answer *pb.RangeResponse) error {
	o := outgoingOf(ctx)
	o.parts = nil
	o.reading.End() // the first page is read again
	whole := first.SizeVT() / len(first.GetKvs()) * int(first.GetCount())
	if e := o.reading.Reserve(ctx, min(whole+whole/8, maxAnswer)+2*maxPage); e != nil {
		return k.refusal(ctx, e)
	}
	// Pages follow the order of the keys, so another order is made here.
	q = pageAt(q, first.GetRevision())
	order, descending := q.GetOrder(), q.GetDescending()
	sorted := order != api.Order_ORDER_KEY || descending
	q.Order, q.Descending = api.Order_ORDER_KEY, false
	keysOnly := q.GetKeysOnly()
	q.KeysOnly = keysOnly && order != api.Order_ORDER_VALUE
	answer.Kvs, answer.More = nil, false
	size := 0
	var list []*mvccpb.KeyValue
	err := k.pages(ctx, q, func(page *api.RangeResponse) error {
		if size += page.SizeVT(); size > maxAnswer {
			return errLongRange
		}
		if sorted {
			list = append(list, keyValues(page.GetKvs())...)
			return nil
		}
		return o.add(&pb.RangeResponse{Kvs: keyValues(page.GetKvs())})
	})
	if err != nil || !sorted {
		return err
	}
	sortBy(list, order, descending)
	if keysOnly {
		for _, kv := range list {
			kv.Value = nil
		}
	}
	for len(list) > 0 {
		n, size := 0, 0
		for ; n < len(list) && size < maxPage; n++ {
			size += len(list[n].Key) + len(list[n].Value)
		}
		if err := o.add(&pb.RangeResponse{Kvs: list[:n]}); err != nil {
			return err
		}
		clear(list[:n]) // what is encoded is not needed any more
		list = list[n:]
	}
	return nil
}

// pageAt is a query for the pages of another one's range, at the revision of its answer.
func pageAt(q *api.RangeRequest, revision uint64) *api.RangeRequest {
	q = proto.CloneOf(q)
	if q.Revision == 0 {
		q.Revision = revision
	}
	q.Serializable = true // this node has the revision
	return q
}

// pages reads the whole range of a query, which is in the order of the keys and at a
// revision.
func (n *node) pages(ctx context.Context, q *api.RangeRequest, each func(*api.RangeResponse) error) error {
	for {
		page, err := ask[*api.RangeResponse](ctx, n, q)
		if err == nil {
			err = each(page)
		}
		if err != nil || !page.GetMore() {
			return err
		}
		q.Key, q.NoCount = after(page), true
	}
}

// after is the first key behind a page.
func after(page *api.RangeResponse) []byte {
	last := page.GetKvs()[len(page.GetKvs())-1].GetKey()
	return append(bytes.Clone(last), 0)
}

// sortBy sorts records that are in the order of their keys. Equal ones keep it.
func sortBy(list []*mvccpb.KeyValue, order api.Order, descending bool) {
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

// RangeStream reads keys, a page a message. Only the last one has the header and the count.
func (k *keys) RangeStream(r *pb.RangeRequest, s pb.KV_RangeStreamServer) error {
	q, err := rangeOf(r)
	if err != nil {
		return err
	}
	if q.GetOrder() != api.Order_ORDER_KEY || q.GetDescending() || q.GetLimit() != 0 {
		return k.rangeParts(r, s)
	}
	ctx, reading := k.local.Reading(s.Context(), callerOf(s.Context()))
	defer reading.End()
	first, err := ask[*api.RangeResponse](ctx, k.node, q)
	if err != nil {
		return err
	}
	last := rangeResponse(first)
	if last.GetMore() {
		q = pageAt(q, first.GetRevision())
		q.Key, q.NoCount = after(first), true
		err := k.pages(ctx, q, func(page *api.RangeResponse) error {
			before := reading.Bytes() - page.SizeVT()
			err := s.Send(&pb.RangeStreamResponse{RangeResponse: &pb.RangeResponse{Kvs: last.GetKvs()}})
			reading.Read(before) // sending waits until nearly all that was sent before is written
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

// rangeParts sends a range that has to be whole before it is sent, as those in another order than that of the keys.
func (k *keys) rangeParts(r *pb.RangeRequest, s pb.KV_RangeStreamServer) error {
	ctx, o := k.answering(s.Context())
	defer o.reading.End()
	last, err := k.Range(ctx, r)
	for i := 0; i < len(o.parts) && err == nil; i++ {
		part := &pb.RangeResponse{}
		if err = proto.Unmarshal(o.parts[i], part); err == nil {
			err = s.Send(&pb.RangeStreamResponse{RangeResponse: part})
		}
		o.parts[i] = nil
	}
	if err != nil {
		return err
	}
	return s.Send(&pb.RangeStreamResponse{RangeResponse: last})
}

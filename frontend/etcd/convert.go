package etcd

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/conch-lock/conch/api"
)

// maxTxnOps limits each list in a transaction: the comparisons, the success operations and the failure operations.
const maxTxnOps = 128

// clampToUint converts a revision or a limit. A negative value means the same as 0.
func clampToUint(n int64) uint64 { return uint64(max(n, 0)) }

// maxRevisionFilter converts the upper limit of a revision filter. A negative limit becomes 1, which matches no key, because key
// revisions start at 2.
func maxRevisionFilter(n int64) uint64 {
	if n < 0 {
		return 1
	}
	return uint64(n)
}

func convertRange(r *pb.RangeRequest) (*api.RangeRequest, error) {
	if len(r.GetKey()) == 0 {
		return nil, rpctypes.ErrGRPCEmptyKey
	}
	if pb.RangeRequest_SortOrder_name[int32(r.GetSortOrder())] == "" || pb.RangeRequest_SortTarget_name[int32(r.GetSortTarget())] == "" {
		return nil, rpctypes.ErrGRPCInvalidSortOption
	}
	return &api.RangeRequest{
		Key: r.GetKey(), RangeEnd: r.GetRangeEnd(), Revision: clampToUint(r.GetRevision()), Limit: clampToUint(r.GetLimit()),
		Serializable: r.GetSerializable(), KeysOnly: r.GetKeysOnly(), CountOnly: r.GetCountOnly(),
		Order: api.Order(r.GetSortTarget()), Descending: r.GetSortOrder() == pb.RangeRequest_DESCEND,
		MinModRevision: clampToUint(r.GetMinModRevision()), MaxModRevision: maxRevisionFilter(r.GetMaxModRevision()),
		MinCreateRevision: clampToUint(r.GetMinCreateRevision()), MaxCreateRevision: maxRevisionFilter(r.GetMaxCreateRevision()),
	}, nil
}

func convertPut(r *pb.PutRequest) (*api.Op, error) {
	switch {
	case len(r.GetKey()) == 0:
		return nil, rpctypes.ErrGRPCEmptyKey
	case r.GetIgnoreValue() && len(r.GetValue()) > 0:
		return nil, rpctypes.ErrGRPCValueProvided
	case r.GetIgnoreLease() && r.GetLease() != 0:
		return nil, rpctypes.ErrGRPCLeaseProvided
	}
	return &api.Op{Op: &api.Op_Put{Put: &api.PutOp{
		Key: r.GetKey(), Value: r.GetValue(), Session: uint64(r.GetLease()),
		Prev: r.GetPrevKv(), KeepValue: r.GetIgnoreValue(), KeepSession: r.GetIgnoreLease(),
	}}}, nil
}

func convertDelete(r *pb.DeleteRangeRequest) (*api.Op, error) {
	if len(r.GetKey()) == 0 {
		return nil, rpctypes.ErrGRPCEmptyKey
	}
	return &api.Op{Op: &api.Op_Delete{Delete: &api.DeleteOp{Key: r.GetKey(), RangeEnd: r.GetRangeEnd(), Prev: r.GetPrevKv()}}}, nil
}

// convertTxn converts a transaction whose lists may have at most limit elements. The length of the longest list is subtracted
// from the limit for nested transactions.
func convertTxn(r *pb.TxnRequest, limit int) (*api.TxnRequest, error) {
	longest := max(len(r.GetCompare()), len(r.GetSuccess()), len(r.GetFailure()))
	if longest > limit {
		return nil, rpctypes.ErrGRPCTooManyOps
	}
	t := &api.TxnRequest{}
	for _, c := range r.GetCompare() {
		if len(c.GetKey()) == 0 {
			return nil, rpctypes.ErrGRPCEmptyKey
		}
		t.Compares = append(t.Compares, convertCompare(c))
	}
	var err error
	t.Success, err = convertOps(r.GetSuccess(), limit-longest)
	if err != nil {
		return nil, err
	}
	t.Failure, err = convertOps(r.GetFailure(), limit-longest)
	return t, err
}

func convertOps(list []*pb.RequestOp, limit int) ([]*api.Op, error) {
	out := make([]*api.Op, 0, len(list))
	for _, x := range list {
		var op *api.Op
		var err error
		switch x := x.GetRequest().(type) {
		case *pb.RequestOp_RequestRange:
			var q *api.RangeRequest
			q, err = convertRange(x.RequestRange)
			op = &api.Op{Op: &api.Op_Range{Range: q}}
		case *pb.RequestOp_RequestPut:
			op, err = convertPut(x.RequestPut)
		case *pb.RequestOp_RequestDeleteRange:
			op, err = convertDelete(x.RequestDeleteRange)
		case *pb.RequestOp_RequestTxn:
			var t *api.TxnRequest
			t, err = convertTxn(x.RequestTxn, limit)
			op = &api.Op{Op: &api.Op_Txn{Txn: t}}
		default:
			err = rpctypes.ErrGRPCKeyNotFound // etcd returns the same error for an empty operation
		}
		if err != nil {
			return nil, err
		}
		out = append(out, op)
	}
	return out, nil
}

// compareTargets maps etcd's comparison targets to Conch's.
var compareTargets = map[pb.Compare_CompareTarget]api.Compare_Target{
	pb.Compare_VERSION: api.Compare_VERSION, pb.Compare_CREATE: api.Compare_CREATE, pb.Compare_MOD: api.Compare_MOD,
	pb.Compare_VALUE: api.Compare_VALUE, pb.Compare_LEASE: api.Compare_SESSION,
}

func convertCompare(c *pb.Compare) *api.Compare {
	out := &api.Compare{Key: c.GetKey(), RangeEnd: c.GetRangeEnd(), Result: api.Compare_Result(c.GetResult())}
	target, ok := compareTargets[c.GetTarget()]
	if !ok {
		out.Target = -1 // the cell rejects this invalid target
		return out
	}
	out.Target = target
	var n int64
	switch c.GetTarget() {
	case pb.Compare_VALUE:
		out.Value = c.GetValue()
		return out
	case pb.Compare_VERSION:
		n = c.GetVersion()
	case pb.Compare_CREATE:
		n = c.GetCreateRevision()
	case pb.Compare_MOD:
		n = c.GetModRevision()
	case pb.Compare_LEASE: // a lease ID uses all 64 bits, so negative values are valid
		out.Number = uint64(c.GetLease())
		return out
	}
	out.Number = uint64(n)
	if n < 0 && out.Result == api.Compare_GREATER {
		// Every stored version or revision is greater than a negative n, and none equals uint64(n), so NOT_EQUAL is always true.
		out.Result = api.Compare_NOT_EQUAL
	} else if n < 0 && out.Result == api.Compare_LESS {
		out.Result = api.Compare_EQUAL
	}
	return out
}

func toEtcdKeyValues(list []*api.KeyValue) []*mvccpb.KeyValue {
	if len(list) == 0 {
		return nil
	}
	out, all := make([]*mvccpb.KeyValue, len(list)), make([]mvccpb.KeyValue, len(list)) // in one allocation
	for i, kv := range list {
		copyKeyValue(&all[i], kv)
		out[i] = &all[i]
	}
	return out
}

// toEtcdKeyValue converts a key-value pair to etcd's type. It returns nil for nil.
func toEtcdKeyValue(kv *api.KeyValue) *mvccpb.KeyValue {
	if kv == nil {
		return nil
	}
	out := &mvccpb.KeyValue{}
	copyKeyValue(out, kv)
	return out
}

func copyKeyValue(out *mvccpb.KeyValue, kv *api.KeyValue) {
	out.Key, out.Value = kv.GetKey(), kv.GetValue()
	out.CreateRevision, out.ModRevision, out.Version = int64(kv.GetCreateRevision()), int64(kv.GetModRevision()), int64(kv.GetVersion())
	out.Lease = int64(kv.GetSession())
}

func rangeResponse(r *api.RangeResponse) *pb.RangeResponse {
	return &pb.RangeResponse{Kvs: toEtcdKeyValues(r.GetKvs()), More: r.GetMore(), Count: int64(r.GetCount())}
}

func putResponse(r *api.PutResult) *pb.PutResponse {
	return &pb.PutResponse{PrevKv: toEtcdKeyValue(r.GetPrev())}
}

func deleteResponse(r *api.DeleteResult) *pb.DeleteRangeResponse {
	return &pb.DeleteRangeResponse{Deleted: int64(r.GetDeleted()), PrevKvs: toEtcdKeyValues(r.GetPrevs())}
}

// txnResponse converts the result of a transaction. Each nested response gets a header with the revision, because some clients
// read that header.
func txnResponse(t *api.TxnResponse) *pb.TxnResponse {
	header := &pb.ResponseHeader{Revision: int64(t.GetRevision())}
	out := &pb.TxnResponse{Succeeded: t.GetSucceeded(), Responses: make([]*pb.ResponseOp, len(t.GetResults()))}
	for i, x := range t.GetResults() {
		op := &pb.ResponseOp{}
		switch x := x.GetResult().(type) {
		case *api.OpResult_Range:
			r := rangeResponse(x.Range)
			r.Header = header
			op.Response = &pb.ResponseOp_ResponseRange{ResponseRange: r}
		case *api.OpResult_Put:
			r := putResponse(x.Put)
			r.Header = header
			op.Response = &pb.ResponseOp_ResponsePut{ResponsePut: r}
		case *api.OpResult_Delete:
			r := deleteResponse(x.Delete)
			r.Header = header
			op.Response = &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: r}
		case *api.OpResult_Txn:
			r := txnResponse(x.Txn)
			r.Header = header
			op.Response = &pb.ResponseOp_ResponseTxn{ResponseTxn: r}
		}
		out.Responses[i] = op
	}
	return out
}

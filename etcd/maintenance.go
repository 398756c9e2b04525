package etcd

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conch-lock/conch/api"
)

// maintenance is etcd's service Maintenance.
type maintenance struct {
	pb.UnimplementedMaintenanceServer
	*node
}

// readOnly is the state of a node whose cell has reached its quota.
const readOnly = "read-only"

// Status describes this node.
func (m *maintenance) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	st, err := m.overview(ctx)
	if err != nil {
		return nil, err
	}
	at := m.local.Place()
	answer := &pb.StatusResponse{
		Header: m.header(st.GetRevision()), Version: version, StorageVersion: version, Leader: at.Leader, RaftTerm: at.Term,
		DbSize: int64(st.GetStateBytes()), DbSizeInUse: int64(st.GetStateBytes()), DbSizeQuota: int64(st.GetQuotaBytes()),
		DowngradeInfo: &pb.DowngradeInfo{},
	}
	if at.Leader == 0 {
		answer.Errors = append(answer.Errors, rpctypes.ErrNoLeader.Error())
	}
	for _, n := range st.GetNodes() {
		if idOf(n) == at.Node {
			answer.RaftIndex, answer.RaftAppliedIndex, answer.IsLearner = n.GetApplied(), n.GetApplied(), n.GetLearner()
		}
	}
	for _, a := range alarms(st) {
		answer.Errors = append(answer.Errors, a.String())
	}
	return answer, nil
}

// alarms are those of the nodes that do not let the state grow.
func alarms(st *api.StatusResponse) (list []*pb.AlarmMember) {
	for _, n := range st.GetNodes() {
		if n.GetState() == readOnly {
			list = append(list, &pb.AlarmMember{MemberID: idOf(n), Alarm: pb.AlarmType_NOSPACE})
		}
	}
	return list
}

// Alarm lists alarms. They end by themselves when there is room again, so that there is
// nothing to do to disarm one.
func (m *maintenance) Alarm(ctx context.Context, r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	if r.GetAction() == pb.AlarmRequest_ACTIVATE {
		return nil, status.Error(codes.Unimplemented, "conch: clients cannot activate alarms")
	}
	if r.GetAction() == pb.AlarmRequest_DEACTIVATE {
		if e := m.local.Administers(ctx, callerOf(ctx)); e != nil {
			return nil, m.refusal(ctx, e)
		}
	}
	st, err := m.overview(ctx)
	if err != nil {
		return nil, err
	}
	answer := &pb.AlarmResponse{Header: m.header(st.GetRevision())}
	if r.GetAction() == pb.AlarmRequest_GET {
		answer.Alarms = alarms(st)
	}
	return answer, nil
}

// Defragment succeeds, as there is nothing to defragment.
func (m *maintenance) Defragment(ctx context.Context, _ *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	if e := m.local.Administers(ctx, callerOf(ctx)); e != nil {
		return nil, m.refusal(ctx, e)
	}
	return &pb.DefragmentResponse{}, nil
}

// Hash is HashKV at the newest revision.
func (m *maintenance) Hash(ctx context.Context, _ *pb.HashRequest) (*pb.HashResponse, error) {
	h, err := m.HashKV(ctx, &pb.HashKVRequest{})
	if err != nil {
		return nil, err
	}
	return &pb.HashResponse{Header: h.GetHeader(), Hash: h.GetHash()}, nil
}

// HashKV returns a checksum over all keys as they were at a revision. It is the same on all
// nodes.
func (m *maintenance) HashKV(ctx context.Context, r *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	q := &api.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: number(r.GetRevision()), Serializable: true, Limit: 1}
	first, err := ask[*api.RangeResponse](ctx, m.node, q)
	if err != nil {
		return nil, err
	}
	q.Limit = 0
	q = pageAt(q, first.GetRevision())
	sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	_, _ = sum.Write([]byte("keys")) // so that it is not 0 without any: clients miss a field that is
	var numbers []byte
	err = m.pages(ctx, q, func(page *api.RangeResponse) error {
		for _, kv := range page.GetKvs() {
			numbers = numbers[:0]
			for _, n := range [...]uint64{
				uint64(len(kv.GetKey())), uint64(len(kv.GetValue())), kv.GetCreateRevision(), kv.GetModRevision(), kv.GetVersion(), kv.GetSession(),
			} {
				numbers = binary.BigEndian.AppendUint64(numbers, n)
			}
			for _, b := range [...][]byte{numbers, kv.GetKey(), kv.GetValue()} {
				_, _ = sum.Write(b) // never fails
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	st, err := ask[*api.StatusResponse](ctx, m.node, &api.StatusRequest{})
	if err != nil {
		return nil, err
	}
	answer := &pb.HashKVResponse{Header: m.header(first.GetRevision()), Hash: sum.Sum32(), HashRevision: int64(q.GetRevision()), CompactRevision: -1}
	if compacted := st.GetCompactedRevision(); compacted != 0 { // else nothing ever was
		answer.CompactRevision = int64(compacted)
	}
	return answer, nil
}

// MoveLeader hands leadership to another node.
func (m *maintenance) MoveLeader(ctx context.Context, r *pb.MoveLeaderRequest) (*pb.MoveLeaderResponse, error) {
	target, err := m.member(ctx, r.GetTargetID())
	if errors.Is(err, rpctypes.ErrGRPCMemberNotFound) {
		err = rpctypes.ErrGRPCBadLeaderTransferee
	}
	if err != nil {
		return nil, err
	}
	if _, err := ask[*api.TransferLeaderResponse](ctx, m.node, &api.TransferLeaderRequest{Node: target.GetName()}); err != nil {
		return nil, err
	}
	return &pb.MoveLeaderResponse{Header: m.header(m.local.Place().Revision)}, nil
}

// Snapshot is refused: etcd's has the form of its own files.
func (m *maintenance) Snapshot(*pb.SnapshotRequest, pb.Maintenance_SnapshotServer) error {
	return status.Error(codes.Unimplemented, "conch: etcd snapshots are not supported: use conch snapshot save for a backup, or etcdctl make-mirror to copy all keys to etcd")
}

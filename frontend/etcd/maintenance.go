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

// maintenanceServer implements etcd's Maintenance service.
type maintenanceServer struct {
	pb.UnimplementedMaintenanceServer
	*server
}

// stateReadOnly is the state that a node reports when its cell has reached the storage quota.
const stateReadOnly = "read-only"

// Status describes this node.
func (m *maintenanceServer) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	st, err := m.clusterStatus(ctx)
	if err != nil {
		return nil, err
	}
	at := m.local.NodeStatus()
	resp := &pb.StatusResponse{
		Header: m.header(st.GetRevision()), Version: etcdVersion, StorageVersion: etcdVersion, Leader: at.Leader, RaftTerm: at.Term,
		DbSize: int64(st.GetStateBytes()), DbSizeInUse: int64(st.GetStateBytes()), DbSizeQuota: int64(st.GetQuotaBytes()),
		DowngradeInfo: &pb.DowngradeInfo{},
	}
	if at.Leader == 0 {
		resp.Errors = append(resp.Errors, rpctypes.ErrNoLeader.Error())
	}
	for _, n := range st.GetNodes() {
		if memberID(n) == at.Node {
			resp.RaftIndex, resp.RaftAppliedIndex, resp.IsLearner = n.GetApplied(), n.GetApplied(), n.GetLearner()
		}
	}
	for _, a := range noSpaceAlarms(st) {
		resp.Errors = append(resp.Errors, a.String())
	}
	return resp, nil
}

// noSpaceAlarms returns a NOSPACE alarm for each node that is read-only because of the quota.
func noSpaceAlarms(st *api.StatusResponse) (list []*pb.AlarmMember) {
	for _, n := range st.GetNodes() {
		if n.GetState() == stateReadOnly {
			list = append(list, &pb.AlarmMember{MemberID: memberID(n), Alarm: pb.AlarmType_NOSPACE})
		}
	}
	return list
}

// Alarm lists alarms. An alarm clears automatically when space is available again, so DEACTIVATE does nothing.
func (m *maintenanceServer) Alarm(ctx context.Context, r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	if r.GetAction() == pb.AlarmRequest_ACTIVATE {
		return nil, status.Error(codes.Unimplemented, "conch: clients cannot activate alarms")
	}
	if r.GetAction() == pb.AlarmRequest_DEACTIVATE {
		if e := m.local.Administers(ctx, callerOf(ctx)); e != nil {
			return nil, m.errorForCaller(ctx, e)
		}
	}
	st, err := m.clusterStatus(ctx)
	if err != nil {
		return nil, err
	}
	resp := &pb.AlarmResponse{Header: m.header(st.GetRevision())}
	if r.GetAction() == pb.AlarmRequest_GET {
		resp.Alarms = noSpaceAlarms(st)
	}
	return resp, nil
}

// Defragment succeeds, as there is nothing to defragment.
func (m *maintenanceServer) Defragment(ctx context.Context, _ *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	if e := m.local.Administers(ctx, callerOf(ctx)); e != nil {
		return nil, m.errorForCaller(ctx, e)
	}
	return &pb.DefragmentResponse{}, nil
}

// Hash is HashKV at the newest revision.
func (m *maintenanceServer) Hash(ctx context.Context, _ *pb.HashRequest) (*pb.HashResponse, error) {
	h, err := m.HashKV(ctx, &pb.HashKVRequest{})
	if err != nil {
		return nil, err
	}
	return &pb.HashResponse{Header: h.GetHeader(), Hash: h.GetHash()}, nil
}

// HashKV returns a checksum over all keys as they were at a revision. It is the same on all
// nodes.
func (m *maintenanceServer) HashKV(ctx context.Context, r *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	q := &api.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: clampToUint(r.GetRevision()), Serializable: true, Limit: 1}
	first, err := callCell[*api.RangeResponse](ctx, m.server, q)
	if err != nil {
		return nil, err
	}
	q.Limit = 0
	q = pinToRevision(q, first.GetRevision())
	sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	_, _ = sum.Write([]byte("keys")) // avoids a hash of 0 for an empty store, which clients would see as a missing field
	var numbers []byte
	err = m.forEachPage(ctx, q, func(page *api.RangeResponse) error {
		for _, kv := range page.GetKvs() {
			numbers = numbers[:0]
			for _, n := range [...]uint64{
				uint64(len(kv.GetKey())), uint64(len(kv.GetValue())), kv.GetCreateRevision(), kv.GetModRevision(),
				kv.GetVersion(), kv.GetSession(),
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
	st, err := callCell[*api.StatusResponse](ctx, m.server, &api.StatusRequest{})
	if err != nil {
		return nil, err
	}
	resp := &pb.HashKVResponse{
		Header:          m.header(first.GetRevision()),
		Hash:            sum.Sum32(),
		HashRevision:    int64(q.GetRevision()),
		CompactRevision: -1,
	}
	if compacted := st.GetCompactedRevision(); compacted != 0 { // 0 means that the store was never compacted
		resp.CompactRevision = int64(compacted)
	}
	return resp, nil
}

// MoveLeader hands leadership to another node.
func (m *maintenanceServer) MoveLeader(ctx context.Context, r *pb.MoveLeaderRequest) (*pb.MoveLeaderResponse, error) {
	target, err := m.findMember(ctx, r.GetTargetID())
	if errors.Is(err, rpctypes.ErrGRPCMemberNotFound) {
		err = rpctypes.ErrGRPCBadLeaderTransferee
	}
	if err != nil {
		return nil, err
	}
	if _, err := callCell[*api.TransferLeaderResponse](ctx, m.server, &api.TransferLeaderRequest{Node: target.GetName()}); err != nil {
		return nil, err
	}
	return &pb.MoveLeaderResponse{Header: m.header(m.local.NodeStatus().Revision)}, nil
}

// Snapshot is not supported, because clients expect a snapshot in etcd's own file format.
func (m *maintenanceServer) Snapshot(*pb.SnapshotRequest, pb.Maintenance_SnapshotServer) error {
	return status.Error(codes.Unimplemented,
		"conch: etcd snapshots are not supported: use conch snapshot save for a backup, or etcdctl make-mirror to copy all keys to etcd")
}

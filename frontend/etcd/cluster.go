package etcd

import (
	"context"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conch-lock/conch/api"
)

// clusterServer implements etcd's Cluster service.
type clusterServer struct {
	pb.UnimplementedClusterServer
	*server
}

// memberID returns a node's ID as a number. Conch's status reports the ID in hexadecimal.
func memberID(n *api.NodeStatus) uint64 {
	id, _ := strconv.ParseUint(n.GetId(), 16, 64) // the ID is always 16 hexadecimal digits
	return id
}

// addressURLs returns a list with the URL of an address, or nil if the address is empty.
func addressURLs(address string, secure bool) []string {
	switch {
	case address == "":
		return nil
	case secure:
		return []string{"https://" + address}
	}
	return []string{"http://" + address}
}

// MemberList lists the nodes. A linearizable request gets the latest membership.
func (c *clusterServer) MemberList(ctx context.Context, r *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	if r.GetLinearizable() {
		if err := c.local.CheckReady(ctx); err != nil {
			return nil, rpctypes.ErrGRPCNoLeader
		}
	}
	st, err := c.clusterStatus(ctx)
	if err != nil {
		return nil, err
	}
	resp := &pb.MemberListResponse{Header: c.header(st.GetRevision())}
	client, peer := c.local.SecureFor(callerOf(ctx))
	for _, n := range st.GetNodes() {
		resp.Members = append(resp.Members, &pb.Member{
			ID: memberID(n), Name: n.GetName(), IsLearner: n.GetLearner(),
			PeerURLs: addressURLs(n.GetPeer(), peer), ClientURLs: addressURLs(n.GetEndpoint(), client),
		})
	}
	return resp, nil
}

// MemberRemove removes a node from the cluster permanently.
func (c *clusterServer) MemberRemove(ctx context.Context, r *pb.MemberRemoveRequest) (*pb.MemberRemoveResponse, error) {
	list, err := c.changeMember(ctx, r.GetID(), api.MemberChange_REMOVE_MEMBER)
	if err != nil {
		return nil, err
	}
	return &pb.MemberRemoveResponse{Header: list.GetHeader(), Members: list.GetMembers()}, nil
}

// MemberPromote promotes a learner to a voting member.
func (c *clusterServer) MemberPromote(ctx context.Context, r *pb.MemberPromoteRequest) (*pb.MemberPromoteResponse, error) {
	list, err := c.changeMember(ctx, r.GetID(), api.MemberChange_PROMOTE_MEMBER)
	if err != nil {
		return nil, err
	}
	return &pb.MemberPromoteResponse{Header: list.GetHeader(), Members: list.GetMembers()}, nil
}

// changeMember removes or promotes a member, and returns the new member list.
func (c *clusterServer) changeMember(ctx context.Context, id uint64, change api.MemberChange) (*pb.MemberListResponse, error) {
	member, err := c.findMember(ctx, id)
	if err != nil {
		return nil, err
	}
	if change == api.MemberChange_PROMOTE_MEMBER && !member.GetLearner() {
		return nil, rpctypes.ErrGRPCMemberNotLearner
	}
	// Force matches etcd, which only requires that a quorum of the remaining members is reachable.
	q := &api.ChangeMemberRequest{Change: change, Node: member.GetName(), Force: true}
	if _, err := callCell[*api.ChangeMemberResponse](ctx, c.server, q); err != nil {
		return nil, err
	}
	return c.MemberList(ctx, &pb.MemberListRequest{Linearizable: true})
}

// clusterStatus returns this node's view of the cell. As with etcd, any authenticated user may read the status.
func (n *server) clusterStatus(ctx context.Context) (*api.StatusResponse, error) {
	st, e := n.local.Overview(ctx, callerOf(ctx))
	if e != nil {
		return nil, n.errorForCaller(ctx, e)
	}
	return st, nil
}

// findMember returns the node with the given ID. It does not use a StatusRequest, which hides all nodes from a user who only has
// key permissions: that user must get "permission denied" for a membership change, and not "member not found".
func (n *server) findMember(ctx context.Context, id uint64) (*api.NodeStatus, error) {
	st, err := n.clusterStatus(ctx)
	if err != nil {
		return nil, err
	}
	for _, member := range st.GetNodes() {
		if memberID(member) == id {
			return member, nil
		}
	}
	return nil, rpctypes.ErrGRPCMemberNotFound
}

// MemberAdd is not supported, because Conch needs the node's name and etcd's request has none.
func (c *clusterServer) MemberAdd(context.Context, *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	return nil, status.Error(codes.Unimplemented,
		"conch: MemberAdd is not supported: start the node with --join, and run conch members add NAME HOST:PORT")
}

// MemberUpdate is not supported, because each node announces its own peer address.
func (c *clusterServer) MemberUpdate(context.Context, *pb.MemberUpdateRequest) (*pb.MemberUpdateResponse, error) {
	return nil, status.Error(codes.Unimplemented,
		"conch: to change the peer address of a node, restart it with conch serve --advertise-peer HOST:PORT")
}

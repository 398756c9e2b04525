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

// cluster is etcd's service Cluster.
type cluster struct {
	pb.UnimplementedClusterServer
	*node
}

// idOf returns the number of a node, which Conch shows in hexadecimal digits.
func idOf(n *api.NodeStatus) uint64 {
	id, _ := strconv.ParseUint(n.GetId(), 16, 64) // always sixteen of them
	return id
}

// urls returns the URL of an address; none for an address that is not known.
func urls(address string, secure bool) []string {
	switch {
	case address == "":
		return nil
	case secure:
		return []string{"https://" + address}
	}
	return []string{"http://" + address}
}

// MemberList lists the nodes. A client that asks for it is sure to get the newest list.
func (c *cluster) MemberList(ctx context.Context, r *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	if r.GetLinearizable() {
		if err := c.local.CheckReady(ctx); err != nil {
			return nil, rpctypes.ErrGRPCNoLeader
		}
	}
	st, err := c.overview(ctx)
	if err != nil {
		return nil, err
	}
	answer := &pb.MemberListResponse{Header: c.header(st.GetRevision())}
	client, peer := c.local.Secure()
	for _, n := range st.GetNodes() {
		answer.Members = append(answer.Members, &pb.Member{
			ID: idOf(n), Name: n.GetName(), IsLearner: n.GetLearner(),
			PeerURLs: urls(n.GetPeer(), peer), ClientURLs: urls(n.GetEndpoint(), client),
		})
	}
	return answer, nil
}

// MemberRemove removes a node for good.
func (c *cluster) MemberRemove(ctx context.Context, r *pb.MemberRemoveRequest) (*pb.MemberRemoveResponse, error) {
	list, err := c.change(ctx, r.GetID(), api.MemberChange_REMOVE_MEMBER)
	if err != nil {
		return nil, err
	}
	return &pb.MemberRemoveResponse{Header: list.GetHeader(), Members: list.GetMembers()}, nil
}

// MemberPromote gives a learner its vote.
func (c *cluster) MemberPromote(ctx context.Context, r *pb.MemberPromoteRequest) (*pb.MemberPromoteResponse, error) {
	list, err := c.change(ctx, r.GetID(), api.MemberChange_PROMOTE_MEMBER)
	if err != nil {
		return nil, err
	}
	return &pb.MemberPromoteResponse{Header: list.GetHeader(), Members: list.GetMembers()}, nil
}

// change changes a member and returns the new list.
func (c *cluster) change(ctx context.Context, id uint64, change api.MemberChange) (*pb.MemberListResponse, error) {
	member, err := c.member(ctx, id)
	if err != nil {
		return nil, err
	}
	if change == api.MemberChange_PROMOTE_MEMBER && !member.GetLearner() {
		return nil, rpctypes.ErrGRPCMemberNotLearner
	}
	// As with etcd, it is enough that a majority of those that are left answers.
	q := &api.ChangeMemberRequest{Change: change, Node: member.GetName(), Force: true}
	if _, err := ask[*api.ChangeMemberResponse](ctx, c.node, q); err != nil {
		return nil, err
	}
	return c.MemberList(ctx, &pb.MemberListRequest{Linearizable: true})
}

// overview is what the node knows of the cell. As with etcd, it takes no right but to be a user.
func (n *node) overview(ctx context.Context) (*api.StatusResponse, error) {
	st, e := n.local.Overview(ctx, callerOf(ctx))
	if e != nil {
		return nil, n.refusal(ctx, e)
	}
	return st, nil
}

// member returns the node with an id. A status would show none to a user with rights to some keys alone, who has to hear
// that a change is not allowed.
func (n *node) member(ctx context.Context, id uint64) (*api.NodeStatus, error) {
	st, err := n.overview(ctx)
	if err != nil {
		return nil, err
	}
	for _, member := range st.GetNodes() {
		if idOf(member) == id {
			return member, nil
		}
	}
	return nil, rpctypes.ErrGRPCMemberNotFound
}

// MemberAdd is refused: etcd's request has no name for the node.
func (c *cluster) MemberAdd(context.Context, *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	return nil, status.Error(codes.Unimplemented, "conch: MemberAdd is not supported: start the node with --join, and run conch members add NAME HOST:PORT")
}

// MemberUpdate is refused: nodes tell the others themselves where they are.
func (c *cluster) MemberUpdate(context.Context, *pb.MemberUpdateRequest) (*pb.MemberUpdateResponse, error) {
	return nil, status.Error(codes.Unimplemented, "conch: to change the peer address of a node, restart it with conch serve --advertise-peer HOST:PORT")
}

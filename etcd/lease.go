package etcd

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/conch-lock/conch/api"
)

// leases is etcd's service Lease. A lease is a session.
type leases struct {
	pb.UnimplementedLeaseServer
	*node
}

const (
	minLeaseTTL = 2             // seconds; clients of etcd ask for less and count on this
	maxLeaseTTL = 9_000_000_000 // seconds
	second      = 1000          // milliseconds
	// leaseSlack is how long a lease lasts behind its TTL. For so long after a keep-alive, the next one can be answered
	// without the cell: what the client is told stays true.
	leaseSlack = second / 2
)

// ttlOf returns the TTL of a lease in seconds, without what it lasts behind it.
func ttlOf(millis uint64) int64 { return int64(max(millis, second) / second) }

// LeaseGrant opens a session.
func (l *leases) LeaseGrant(ctx context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	if r.GetTTL() > maxLeaseTTL {
		return nil, rpctypes.ErrGRPCLeaseTTLTooLarge
	}
	nonce := make([]byte, 16)
	_, _ = rand.Read(nonce) // never fails
	millis := min(max(r.GetTTL(), minLeaseTTL)*second+leaseSlack, maxLeaseTTL*second)
	q := &api.OpenSessionRequest{Nonce: nonce, TtlMs: uint64(millis), Lease: true, Id: uint64(r.GetID())}
	s, err := ask[*api.OpenSessionResponse](ctx, l.node, q)
	if errors.Is(err, errNotEnabled) {
		q.Lease = q.Id != 0 // below the newest level, the sessions that there are serve as well
		s, err = askNewest[*api.OpenSessionResponse](ctx, l.node, q)
	}
	if err != nil {
		return nil, err
	}
	return &pb.LeaseGrantResponse{Header: l.header(s.GetRevision()), ID: int64(s.GetSession()), TTL: ttlOf(s.GetTtlMs())}, nil
}

// LeaseRevoke closes a session, which deletes its keys.
func (l *leases) LeaseRevoke(ctx context.Context, r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	if r.GetID() == 0 {
		return nil, rpctypes.ErrGRPCLeaseNotFound
	}
	s, err := ask[*api.CloseSessionResponse](ctx, l.node, &api.CloseSessionRequest{Session: uint64(r.GetID())})
	if err != nil {
		return nil, err
	}
	return &pb.LeaseRevokeResponse{Header: l.header(s.GetRevision())}, nil
}

// LeaseTimeToLive answers that a lease which does not exist has a TTL of -1.
func (l *leases) LeaseTimeToLive(ctx context.Context, r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	gone := &pb.LeaseTimeToLiveResponse{Header: l.header(l.local.Place().Revision), ID: r.GetID(), TTL: -1}
	if r.GetID() == 0 {
		return gone, nil
	}
	q := &api.ShowSessionRequest{Session: uint64(r.GetID())}
	var answer *pb.LeaseTimeToLiveResponse
	for {
		shown, err := ask[*api.ShowSessionResponse](ctx, l.node, q)
		if errors.Is(err, rpctypes.ErrGRPCLeaseNotFound) {
			return gone, nil
		}
		if err != nil {
			return nil, err
		}
		s := shown.GetSession()
		if answer == nil {
			answer = &pb.LeaseTimeToLiveResponse{
				Header: l.header(shown.GetRevision()), ID: r.GetID(), GrantedTTL: ttlOf(s.GetTtlMs()),
				// Less than what was granted, also right after that.
				TTL: (max(int64(s.GetRemainingMs())-int64(s.GetTtlMs()%second), 1) - 1) / second,
			}
		}
		if !r.GetKeys() {
			return answer, nil
		}
		answer.Keys = append(answer.Keys, s.GetKeys()...)
		if len(s.GetKeys()) == 0 || len(answer.Keys) >= int(s.GetKeyCount()) {
			return answer, nil
		}
		q.KeysAfter = answer.Keys[len(answer.Keys)-1]
	}
}

// LeaseLeases lists all sessions, those that end next first.
func (l *leases) LeaseLeases(ctx context.Context, _ *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	var all []*api.SessionInfo
	q := &api.ListSessionsRequest{}
	for {
		page, err := ask[*api.ListSessionsResponse](ctx, l.node, q)
		if err != nil {
			return nil, err
		}
		for _, s := range page.GetSessions() {
			all = append(all, &api.SessionInfo{Id: s.GetId(), RemainingMs: s.GetRemainingMs()}) // without what else it has
		}
		if !page.GetMore() {
			slices.SortStableFunc(all, func(a, b *api.SessionInfo) int { return cmp.Compare(a.GetRemainingMs(), b.GetRemainingMs()) })
			answer := &pb.LeaseLeasesResponse{Header: l.header(page.GetRevision())}
			for _, s := range all {
				answer.Leases = append(answer.Leases, &pb.LeaseStatus{ID: int64(s.GetId())})
			}
			return answer, nil
		}
		q.After = all[len(all)-1].GetId()
	}
}

package etcd

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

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

// A client keeps all its leases alive on one stream. Keep-alives that arrive while others
// are under way go to the cell together.
const (
	maxBeats   = 1024 // in one request
	beatsAhead = 4    // requests under way on one stream
)

// LeaseKeepAlive answers a keep-alive once the cell has heard it. A lease that is gone gets
// a TTL of 0.
func (l *leases) LeaseKeepAlive(s pb.Lease_LeaseKeepAliveServer) error {
	ctx, end := l.during(s.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer end()
	incoming := make(chan uint64, maxBeats)
	failed := make(chan error, 1) // why the stream ends
	fail := func(err error) {
		select {
		case failed <- err:
		default:
		}
	}
	var sending sync.Mutex
	answer := func(answers []*pb.LeaseKeepAliveResponse, err error) {
		sending.Lock()
		defer sending.Unlock()
		for i := 0; err == nil && i < len(answers); i++ {
			err = s.Send(answers[i])
		}
		if err != nil {
			fail(err)
		}
	}
	heard := &heard{last: map[uint64]beat{}}
	go func() { // ends with the call
		defer close(incoming)
		for {
			r, err := s.Recv()
			if err != nil {
				if !errors.Is(err, io.EOF) {
					fail(err)
				}
				return
			}
			if again := l.again(ctx, uint64(r.GetID()), heard); again != nil {
				answer([]*pb.LeaseKeepAliveResponse{again}, nil)
				continue
			}
			select {
			case incoming <- uint64(r.GetID()):
			case <-ctx.Done():
				return
			}
		}
	}()
	places := make(chan struct{}, beatsAhead)
	var answered chan struct{} // closed when the last batch has its answers
	for {
		select {
		case places <- struct{}{}: // what arrives until there is room goes along
		case err := <-failed:
			return err
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		select {
		case id, more := <-incoming:
			if !more {
				running.Wait()
				select {
				case err := <-failed:
					return err
				default:
					return nil
				}
			}
			batch, before, done := gather(id, incoming), answered, make(chan struct{})
			answered = done
			running.Go(func() {
				defer func() { close(done); <-places }()
				answers, err := l.beat(ctx, batch, heard)
				if before != nil { // etcd answers in the order of the requests
					<-before
				}
				answer(answers, err)
			})
		case err := <-failed:
			return err
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// gather returns an id with those that have arrived, too.
func gather(id uint64, incoming <-chan uint64) []uint64 {
	batch := []uint64{id}
	for len(batch) < maxBeats {
		select {
		case id, more := <-incoming:
			if !more {
				return batch
			}
			batch = append(batch, id)
		default:
			return batch
		}
	}
	return batch
}

// heard has the keep-alives of one stream that came alone, as those of clients do that wait for each answer.
type heard struct {
	mu   sync.Mutex
	last map[uint64]beat // by lease
}

// beat is a keep-alive that the cell has heard.
type beat struct {
	ttl   int64
	until time.Time // until when the lease lasts for its TTL at least
}

// again answers a keep-alive of one lease if the cell has heard the last one so lately that it need not be asked; nil: it
// must be.
func (l *leases) again(ctx context.Context, id uint64, h *heard) *pb.LeaseKeepAliveResponse {
	h.mu.Lock()
	last, ok := h.last[id]
	h.mu.Unlock()
	if !ok || !time.Now().Before(last.until) {
		return nil
	}
	header := l.header(l.local.Place().Revision) // from before, as in beat
	if !l.local.HasSession(ctx, id) {
		return nil
	}
	return &pb.LeaseKeepAliveResponse{Header: header, ID: int64(id), TTL: last.ttl}
}

// beat keeps leases alive, and returns an answer for each.
func (l *leases) beat(ctx context.Context, batch []uint64, h *heard) ([]*pb.LeaseKeepAliveResponse, error) {
	// The revision is from before, so that it is not above that of the lease's end.
	header, began := l.header(l.local.Place().Revision), time.Now()
	q := &api.KeepAliveRequest{}
	for _, id := range batch {
		if id != 0 {
			q.Sessions = append(q.Sessions, &api.KeepAlive{Session: id, Number: l.beats.Add(1)})
		}
	}
	ttl, slack := map[uint64]int64{}, time.Duration(0) // those that are gone have none
	if len(q.Sessions) > 0 {
		alive, err := ask[*api.KeepAliveResponse](ctx, l.node, q)
		if err != nil {
			return nil, err
		}
		for _, a := range alive.GetAlive() {
			slack = time.Duration(a.GetTtlMs()%second) * time.Millisecond
			ttl[a.GetSession()] = ttlOf(a.GetTtlMs())
		}
		gone := &api.Error{Code: api.Code_SESSION_NOT_FOUND}
		if len(alive.GetAlive()) < len(q.Sessions) && l.local.RefusedAnonymous(ctx, callerOf(ctx), gone) {
			return nil, rpctypes.ErrGRPCUserEmpty // the lease may well exist
		}
	}
	if id := batch[0]; len(batch) == 1 && len(q.Sessions) == 1 {
		h.mu.Lock()
		if delete(h.last, id); ttl[id] != 0 {
			h.last[id] = beat{ttl[id], began.Add(slack)}
		}
		h.mu.Unlock()
	}
	answers := make([]*pb.LeaseKeepAliveResponse, len(batch))
	for i, id := range batch {
		answers[i] = &pb.LeaseKeepAliveResponse{Header: header, ID: int64(id), TTL: ttl[id]}
	}
	return answers, nil
}

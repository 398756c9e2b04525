package etcd

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/conch-lock/conch/api"
)

// An etcd client renews all its leases on one stream. Keep-alives that arrive while earlier ones are in flight are sent to the
// cell as one batch.
const (
	maxKeepAliveBatch  = 1024 // leases in one request to the cell
	maxBatchesInFlight = 4    // concurrent requests to the cell for one stream
)

// LeaseKeepAlive renews leases. It responds in request order, after the cell has recorded each keep-alive. A lease that does not
// exist gets a TTL of 0.
func (l *leaseServer) LeaseKeepAlive(s pb.Lease_LeaseKeepAliveServer) error {
	ctx, end := l.streamContext(s.Context())
	defer end()
	ctx, fail := context.WithCancelCause(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer fail(nil)
	incoming := make(chan uint64, maxKeepAliveBatch)
	go receiveKeepAlives(ctx, s, incoming, fail) // the goroutine exits when the call ends
	send := func(responses []*pb.LeaseKeepAliveResponse, err error) {
		for i := 0; err == nil && i < len(responses) && ctx.Err() == nil; i++ {
			err = s.Send(responses[i])
		}
		if err != nil {
			fail(err)
		}
	}
	cache := &keepAliveCache{byLease: map[uint64]cachedKeepAlive{}}
	inFlight := make(chan struct{}, maxBatchesInFlight)
	responded := make(chan struct{}) // closed when the responses of the latest batch have been sent
	close(responded)
	for {
		inFlight <- struct{}{} // keep-alives that arrive during this wait join the next batch
		batch := nextKeepAliveBatch(ctx, incoming)
		if batch == nil {
			running.Wait()
			return context.Cause(ctx)
		}
		if cache.cachedTTLs(batch) != nil {
			<-responded // an earlier batch may report that one of these leases has ended
			if responses := l.respondFromCache(ctx, batch, cache); responses != nil {
				send(responses, nil)
				<-inFlight
				continue
			}
		}
		before, done := responded, make(chan struct{})
		responded = done
		running.Go(func() {
			defer func() {
				close(done)
				<-inFlight
			}()
			responses, err := l.renewLeases(ctx, batch, cache)
			<-before
			send(responses, err)
		})
	}
}

// receiveKeepAlives forwards the lease IDs from the stream to incoming, until the client closes its side.
func receiveKeepAlives(ctx context.Context, s pb.Lease_LeaseKeepAliveServer, incoming chan<- uint64, fail func(error)) {
	defer close(incoming)
	for {
		r, err := s.Recv()
		if err != nil {
			if !errors.Is(err, io.EOF) {
				fail(err)
			}
			return
		}
		select {
		case incoming <- uint64(r.GetID()):
		case <-ctx.Done():
			return
		}
	}
}

// nextKeepAliveBatch waits for a lease ID, and returns it with any other IDs that are queued. It returns nil when the stream has
// ended.
func nextKeepAliveBatch(ctx context.Context, incoming <-chan uint64) (batch []uint64) {
	select {
	case id, more := <-incoming:
		if !more || ctx.Err() != nil {
			return nil
		}
		batch = append(batch, id)
	case <-ctx.Done():
		return nil
	}
	for len(batch) < maxKeepAliveBatch && len(incoming) > 0 {
		batch = append(batch, <-incoming)
	}
	return batch
}

// keepAliveCache holds the keep-alives of one stream that the cell has acknowledged within keepAliveCacheMaxAge.
type keepAliveCache struct {
	mu        sync.Mutex
	byLease   map[uint64]cachedKeepAlive
	clearedAt time.Time // when byLease was last emptied
}

// keepAliveCacheMaxAge is how often the keep-alive cache is emptied. It is well above leaseSlackMillis, after which an entry is
// useless.
const keepAliveCacheMaxAge = 5 * time.Second

// cachedKeepAlive is a keep-alive that the cell has acknowledged.
type cachedKeepAlive struct {
	ttlSeconds int64
	validUntil time.Time // until this time, the lease has at least its full TTL left
}

// record stores the cell's response to a keep-alive request that was sent at began.
func (h *keepAliveCache) record(r *api.KeepAliveResponse, began time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if began.Sub(h.clearedAt) > keepAliveCacheMaxAge {
		h.byLease, h.clearedAt = map[uint64]cachedKeepAlive{}, began
	}
	for _, id := range r.GetEnded() {
		delete(h.byLease, id)
	}
	for _, a := range r.GetAlive() {
		h.byLease[a.GetSession()] = cachedKeepAlive{
			ttlSeconds(a.GetTtlMs()), began.Add(time.Duration(a.GetTtlMs()%millisPerSecond) * time.Millisecond),
		}
	}
}

// cachedTTLs returns the TTLs of the leases in batch if every lease still has its full TTL left, and nil otherwise.
func (h *keepAliveCache) cachedTTLs(batch []uint64) (ttls []int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	for _, id := range batch {
		last := h.byLease[id]
		if !now.Before(last.validUntil) {
			return nil
		}
		ttls = append(ttls, last.ttlSeconds)
	}
	return ttls
}

// respondFromCache builds keep-alive responses without a request to the cell, if all leases were renewed recently enough. It
// returns nil otherwise.
func (l *leaseServer) respondFromCache(ctx context.Context, batch []uint64, h *keepAliveCache) []*pb.LeaseKeepAliveResponse {
	header := l.header(l.local.NodeStatus().Revision) // read the revision first, for the same reason as in renewLeases
	ttls := h.cachedTTLs(batch)
	if ttls == nil || !l.local.HasSession(ctx, batch...) {
		return nil
	}
	responses := make([]*pb.LeaseKeepAliveResponse, len(batch))
	for i, id := range batch {
		responses[i] = &pb.LeaseKeepAliveResponse{Header: header, ID: int64(id), TTL: ttls[i]}
	}
	return responses
}

// renewLeases sends a batch of keep-alives to the cell, and returns one response for each lease.
func (l *leaseServer) renewLeases(ctx context.Context, batch []uint64, h *keepAliveCache) ([]*pb.LeaseKeepAliveResponse, error) {
	// Read the revision before the renewal, so that it cannot be higher than the revision at which a lease ends.
	header, began := l.header(l.local.NodeStatus().Revision), time.Now()
	q, number := &api.KeepAliveRequest{}, l.keepAliveSeq.Next()
	for _, id := range batch {
		if id != 0 {
			q.Sessions = append(q.Sessions, &api.KeepAlive{Session: id, Number: number})
		}
	}
	ttl := make(map[uint64]int64, len(batch)) // leases that have ended get no entry
	if len(q.Sessions) > 0 {
		alive, err := callCell[*api.KeepAliveResponse](ctx, l.server, q)
		if err != nil {
			return nil, err
		}
		for _, a := range alive.GetAlive() {
			ttl[a.GetSession()] = ttlSeconds(a.GetTtlMs())
		}
		gone := &api.Error{Code: api.Code_SESSION_NOT_FOUND}
		if len(alive.GetAlive()) < len(q.Sessions) && l.local.RejectedAnonymous(ctx, callerOf(ctx), gone) {
			return nil, rpctypes.ErrGRPCUserEmpty // the lease may exist but be hidden from an anonymous client
		}
		h.record(alive, began)
	}
	responses := make([]*pb.LeaseKeepAliveResponse, len(batch))
	for i, id := range batch {
		responses[i] = &pb.LeaseKeepAliveResponse{Header: header, ID: int64(id), TTL: ttl[id]}
	}
	return responses, nil
}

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

// A client keeps all its leases alive on one stream. Keep-alives that arrive while others
// are under way go to the cell together.
const (
	maxBeats   = 1024 // in one request
	beatsAhead = 4    // requests under way on one stream
)

// LeaseKeepAlive answers a keep-alive once the cell has heard it, in the order of the requests. A lease that is gone gets
// a TTL of 0.
func (l *leases) LeaseKeepAlive(s pb.Lease_LeaseKeepAliveServer) error {
	ctx, end := l.during(s.Context())
	defer end()
	ctx, fail := context.WithCancelCause(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer fail(nil)
	incoming := make(chan uint64, maxBeats)
	go receiveBeats(ctx, s, incoming, fail) // ends with the call
	send := func(answers []*pb.LeaseKeepAliveResponse, err error) {
		for i := 0; err == nil && i < len(answers) && ctx.Err() == nil; i++ {
			err = s.Send(answers[i])
		}
		if err != nil {
			fail(err)
		}
	}
	heard := &heard{last: map[uint64]beat{}}
	places := make(chan struct{}, beatsAhead)
	answered := make(chan struct{}) // closed when the last batch has its answers
	close(answered)
	for {
		places <- struct{}{} // what arrives until there is room goes along
		batch := gather(ctx, incoming)
		if batch == nil {
			running.Wait()
			return context.Cause(ctx)
		}
		if heard.recall(batch) != nil {
			<-answered // which may have said that one of the leases is gone
			if answers := l.again(ctx, batch, heard); answers != nil {
				send(answers, nil)
				<-places
				continue
			}
		}
		before, done := answered, make(chan struct{})
		answered = done
		running.Go(func() {
			defer func() { close(done); <-places }()
			answers, err := l.beat(ctx, batch, heard)
			<-before
			send(answers, err)
		})
	}
}

// receiveBeats passes the leases of a stream on, until the client sends no more.
func receiveBeats(ctx context.Context, s pb.Lease_LeaseKeepAliveServer, incoming chan<- uint64, fail func(error)) {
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

// gather waits for an id, and returns it with those that have arrived, too; nil: there will be no more.
func gather(ctx context.Context, incoming <-chan uint64) (batch []uint64) {
	select {
	case id, more := <-incoming:
		if !more || ctx.Err() != nil {
			return nil
		}
		batch = append(batch, id)
	case <-ctx.Done():
		return nil
	}
	for len(batch) < maxBeats && len(incoming) > 0 {
		batch = append(batch, <-incoming)
	}
	return batch
}

// heard has the keep-alives of one stream that the cell has heard within the last forgetAfter.
type heard struct {
	mu    sync.Mutex
	last  map[uint64]beat // by lease
	since time.Time       // when last was emptied
}

// forgetAfter is well beyond leaseSlack, after which a beat is of no use.
const forgetAfter = 5 * time.Second

// beat is a keep-alive that the cell has heard.
type beat struct {
	ttl   int64
	until time.Time // until when the lease lasts for its TTL at least
}

// note takes the answer to a request that began at a time.
func (h *heard) note(r *api.KeepAliveResponse, began time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if began.Sub(h.since) > forgetAfter {
		h.last, h.since = map[uint64]beat{}, began
	}
	for _, id := range r.GetEnded() {
		delete(h.last, id)
	}
	for _, a := range r.GetAlive() {
		h.last[a.GetSession()] = beat{ttlOf(a.GetTtlMs()), began.Add(time.Duration(a.GetTtlMs()%second) * time.Millisecond)}
	}
}

// recall returns the TTLs of leases if each of them still lasts for so long; nil: one may not.
func (h *heard) recall(batch []uint64) (ttls []int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	for _, id := range batch {
		last := h.last[id]
		if !now.Before(last.until) {
			return nil
		}
		ttls = append(ttls, last.ttl)
	}
	return ttls
}

// again answers keep-alives if the cell has heard the last ones so lately that it need not be asked; nil: it must be.
func (l *leases) again(ctx context.Context, batch []uint64, h *heard) []*pb.LeaseKeepAliveResponse {
	header := l.header(l.local.Place().Revision) // from before, as in beat
	ttls := h.recall(batch)
	if ttls == nil || !l.local.HasSession(ctx, batch...) {
		return nil
	}
	answers := make([]*pb.LeaseKeepAliveResponse, len(batch))
	for i, id := range batch {
		answers[i] = &pb.LeaseKeepAliveResponse{Header: header, ID: int64(id), TTL: ttls[i]}
	}
	return answers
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
	ttl := make(map[uint64]int64, len(batch)) // those that are gone have none
	if len(q.Sessions) > 0 {
		alive, err := ask[*api.KeepAliveResponse](ctx, l.node, q)
		if err != nil {
			return nil, err
		}
		for _, a := range alive.GetAlive() {
			ttl[a.GetSession()] = ttlOf(a.GetTtlMs())
		}
		gone := &api.Error{Code: api.Code_SESSION_NOT_FOUND}
		if len(alive.GetAlive()) < len(q.Sessions) && l.local.RefusedAnonymous(ctx, callerOf(ctx), gone) {
			return nil, rpctypes.ErrGRPCUserEmpty // the lease may well exist
		}
		h.note(alive, began)
	}
	answers := make([]*pb.LeaseKeepAliveResponse, len(batch))
	for i, id := range batch {
		answers[i] = &pb.LeaseKeepAliveResponse{Header: header, ID: int64(id), TTL: ttl[id]}
	}
	return answers, nil
}

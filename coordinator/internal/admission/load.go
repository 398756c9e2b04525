package admission

import (
	"sync/atomic"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
)

const (
	// minShare is how many requests a tenant or a stream may always have in flight, however many others there are.
	minShare = 64
	// maxNodeBytes limits the total size of the requests in flight on a node, and maxStreamBytes that on one stream.
	maxNodeBytes   = 512 << 20
	maxStreamBytes = 64 << 20
)

// Load counts the requests in flight and the unread responses of all cells of a node. Any goroutine may use it.
type Load struct {
	// Responses limits the memory of unread responses.
	Responses ResponseBudget
	// RemoteStreams counts the streams that have their own connection, which excludes the in-process streams of frontends.
	RemoteStreams atomic.Int64

	maxInFlight int // above this number of requests, each tenant and stream is limited to its share

	requests, bytes atomic.Int64 // in flight
	streams         atomic.Int64 // all open streams
	tenants         atomic.Int64 // tenants that have a stream
	tenantStreams   atomic.Int64 // streams that belong to a tenant
	stopping        atomic.Bool
}

// tenant is a group of streams and unary calls that has one share of an overloaded node.
type tenant struct {
	name     string
	requests atomic.Int64 // in flight
	streams  atomic.Int64
}

// NewLoad returns the counters of a node that is overloaded when it has more than maxInFlight requests in flight.
func NewLoad(maxInFlight int) *Load { return &Load{maxInFlight: maxInFlight} }

// InFlight returns the number and the total size of the requests in flight.
func (l *Load) InFlight() (requests, bytes int64) { return l.requests.Load(), l.bytes.Load() }

// Stop rejects all further requests, except those that release something.
func (l *Load) Stop() { l.stopping.Store(true) }

// Stopping reports whether Stop has been called.
func (l *Load) Stopping() bool { return l.stopping.Load() }

// add counts the request of a ticket as in flight, and returns an error if the node must shed the request. A request that releases
// something is never shed.
func (l *Load) add(t *Ticket, releases bool) *api.Error {
	nodeBytes, nodeRequests := l.bytes.Add(int64(t.size)), l.requests.Add(1)
	streamRequests, streamBytes := 0, 0
	if t.tenant != nil {
		t.tenant.requests.Add(1)
	}
	if t.stream != nil {
		streamRequests, streamBytes = t.stream.add(t)
	}
	switch {
	case releases:
		return nil
	case l.Stopping():
		return apierror.Stopping()
	case streamBytes > maxStreamBytes:
		return apierror.Overloaded("too much pending request data on this stream: %d bytes (limit %d)", streamBytes, maxStreamBytes)
	case nodeBytes > maxNodeBytes:
		return apierror.Overloaded("too much pending request data on this node: %d bytes (limit %d)", nodeBytes, maxNodeBytes)
	case nodeRequests > int64(l.maxInFlight):
		return l.checkShare(t, streamRequests)
	}
	return nil
}

// fairShare returns how many requests a tenant, or a stream without a tenant, may have in flight on an overloaded node.
func (l *Load) fairShare() int {
	parties := l.streams.Load() - l.tenantStreams.Load() + l.tenants.Load()
	return max(l.maxInFlight/int(max(1, parties)), min(minShare, l.maxInFlight))
}

// checkShare rejects a request on an overloaded node if its sender exceeds its share. The node is divided among tenants first,
// and each tenant's share among that tenant's streams.
func (l *Load) checkShare(ticket *Ticket, streamRequests int) *api.Error {
	share, t := l.fairShare(), ticket.tenant
	switch {
	case t == nil && streamRequests > share:
		return apierror.Overloaded("too many concurrent requests: %d on this node, and a stream is limited to %d", l.requests.Load(), share)
	case t != nil && t.requests.Load() > int64(share) && (ticket.stream == nil || streamRequests > share/int(max(1, t.streams.Load()))):
		return apierror.Overloaded("too many concurrent requests: %d on this node, and %s is limited to %d",
			l.requests.Load(), t.name, share)
	}
	return nil
}

// moveStream moves a stream from one tenant to another. Either tenant may be nil.
func (l *Load) moveStream(from, to *tenant) {
	if from != nil {
		l.tenantStreams.Add(-1)
		if from.streams.Add(-1) == 0 {
			l.tenants.Add(-1)
		}
	}
	if to != nil {
		l.tenantStreams.Add(1)
		if to.streams.Add(1) == 1 {
			l.tenants.Add(1)
		}
	}
}

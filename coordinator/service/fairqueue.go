package service

import (
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
)

// tenantTimeSlice is how long one tenant's short requests are handled before the next tenant is served.
const tenantTimeSlice = 500 * time.Microsecond

// fairQueue holds the work that did not fit into one turn of the event loop. Tenants are served round-robin, in time slices.
// Large responses take several steps and are built one at a time per tenant, so that the tenant's other large responses need no
// memory yet.
type fairQueue struct {
	*eventLoop
	priority   []Item // internal work and keep-alives, which run first
	byTenant   map[string]*tenantQueue
	roundRobin []*tenantQueue // the tenants that have work, in serving order

	activeLongCall *Call // the call whose large response is being built right now, or nil
}

// tenantQueue holds the queued work of one tenant.
type tenantQueue struct {
	tenant                           string
	cheapRequests, expensiveRequests []Item
}

func (n *fairQueue) empty() bool { return len(n.priority)+len(n.roundRobin) == 0 }

// add appends an item to its tenant's queue. The next step of the large response in progress goes to the front instead.
func (n *fairQueue) add(it Item) {
	if it.Call == nil || isKeepAlive(it.Call) {
		n.priority = append(n.priority, it)
		return
	}
	tenant := it.Call.Tenant()
	q := n.byTenant[tenant]
	if q == nil {
		q = &tenantQueue{tenant: tenant}
		n.byTenant[tenant] = q
		n.roundRobin = append(n.roundRobin, q)
	}
	switch {
	case it.Long && it.Call == n.activeLongCall:
		q.expensiveRequests = slices.Insert(q.expensiveRequests, 0, it)
	case it.Long:
		q.expensiveRequests = append(q.expensiveRequests, it)
	default:
		q.cheapRequests = append(q.cheapRequests, it)
	}
}

func isKeepAlive(c *Call) bool {
	_, ok := c.request.(*api.KeepAliveRequest)
	return ok
}

// runTimeSlice runs all priority items, and then serves tenants until the time slice of this turn is used up.
func (n *fairQueue) runTimeSlice() {
	own := n.priority
	n.priority = nil
	for i := range own {
		n.runItem(&own[i])
	}
	for began := n.now(); len(n.roundRobin) > 0; {
		q := n.roundRobin[0]
		n.roundRobin = n.roundRobin[1:]
		n.serveTenant(q)
		if len(q.cheapRequests)+len(q.expensiveRequests) == 0 {
			delete(n.byTenant, q.tenant)
		} else {
			n.roundRobin = append(n.roundRobin, q)
		}
		if n.now()-began >= n.cfg.MaxTurnTime {
			return
		}
	}
}

// serveTenant runs a tenant's short items for up to tenantTimeSlice, and then one step of a large response.
func (n *fairQueue) serveTenant(q *tenantQueue) {
	began := n.now()
	for i := 0; len(q.cheapRequests) > 0 && (i%16 != 15 || n.now()-began < tenantTimeSlice); i++ {
		it := q.cheapRequests[0]
		q.cheapRequests[0] = Item{}
		q.cheapRequests = q.cheapRequests[1:]
		n.runItem(&it)
	}
	if len(q.expensiveRequests) > 0 {
		it := q.expensiveRequests[0]
		q.expensiveRequests[0] = Item{}
		q.expensiveRequests = q.expensiveRequests[1:]
		n.activeLongCall = it.Call
		n.runItem(&it)
		n.activeLongCall = nil
	}
}

// rejectAll rejects all queued client requests with e, and empties the queue.
func (n *fairQueue) rejectAll(e *api.Error) {
	for _, q := range n.roundRobin {
		RejectItems(q.cheapRequests, e)
		RejectItems(q.expensiveRequests, e)
	}
	n.priority, n.roundRobin, n.byTenant = nil, nil, map[string]*tenantQueue{}
}

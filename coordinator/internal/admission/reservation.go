package admission

import (
	"context"
	"sync"

	"github.com/conch-lock/conch/api"
)

// Reservation counts the unread responses of one client that has no [Outbox], such as an HTTP client, in a [ResponseBudget].
// Methods that take a tenant function call it at most once for each Reservation, because naming the tenant may block.
type Reservation struct {
	Budget *ResponseBudget

	growth growthLimit // owned by the goroutine that builds the response

	mu       sync.Mutex
	tenant   string // empty until the first bytes are counted
	bytes    int64  // all bytes that are counted in Budget
	reserved int64  // the part of bytes that is for responses yet to be created
}

func (r *Reservation) tenantLocked(tenant func() string) string {
	if r.tenant == "" {
		r.tenant = tenant()
	}
	return r.tenant
}

// Reserve waits for memory for the responses to several requests, so that the requests need not wait one by one.
func (r *Reservation) Reserve(ctx context.Context, bytes int, tenantOf func() string) *api.Error {
	r.mu.Lock()
	tenant := r.tenantLocked(tenantOf)
	r.mu.Unlock()
	budget, n, found := r.Budget, int64(bytes), make(chan bool, 1)
	if ok := budget.reserve(tenant, n, func(ok bool) { found <- ok }); !ok {
		select {
		case ok = <-found:
		case <-ctx.Done():
			go func() { // ends within budgetWaitTimeout
				if <-found {
					budget.add(tenant, -n)
				}
			}()
		}
		if !ok {
			return budgetExhausted(tenant)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.bytes += n
	r.reserved += n
	return nil
}

// Covers reports whether enough memory is reserved for a response of this size.
func (r *Reservation) Covers(bytes int) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.reserved >= int64(bytes)
}

// Add counts a finished response, even beyond the budget. It uses reserved memory if there is enough.
func (r *Reservation) Add(bytes int, tenantOf func() string) {
	if bytes <= SmallResponse {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := int64(bytes); r.reserved >= n {
		r.reserved -= n
	} else {
		r.bytes += n
		r.Budget.add(r.tenantLocked(tenantOf), n)
	}
}

// Bytes returns the number of bytes that are counted.
func (r *Reservation) Bytes() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return int(r.bytes)
}

// Release stops counting bytes that the client has read or that were dropped.
func (r *Reservation) Release(bytes int) {
	r.mu.Lock()
	n := max(0, min(int64(bytes), r.bytes))
	r.bytes -= n
	r.reserved = min(r.reserved, r.bytes)
	tenant := r.tenant
	r.mu.Unlock()
	r.Budget.add(tenant, -n)
}

package admission

import (
	"sync"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/internal/memorybudget"
)

const (
	// SmallResponse is the size up to which a response is not counted, because the kernel accepts it at once.
	SmallResponse = 64 << 10
	// budgetWaitTimeout is how long a request waits for response memory.
	budgetWaitTimeout = 5 * time.Second
)

// ResponseBudget limits the memory of responses, from their creation until their clients have read them. The zero value is
// ready for use.
//
// A tenant may use only as much memory as it leaves free. So one greedy tenant gets half of the budget, and two get a third
// each. A further tenant then finds free memory at once, and no tenant has to give memory back.
type ResponseBudget struct {
	mu       sync.Mutex
	memory   memorybudget.Usage // the last measurement of the node, which sizes the budget
	used     int64
	byTenant map[string]int64 // bytes in use
	waiting  []*budgetWaiter  // in the order of service
}

// budgetWaiter is a request that waits for response memory.
type budgetWaiter struct {
	tenant string
	bytes  int64
	timer  *time.Timer
	done   func(ok bool) // called once, on any goroutine
}

// SetMemory records a measurement of the node's memory. The memory use includes the responses.
func (b *ResponseBudget) SetMemory(u memorybudget.Usage) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.memory = u
}

// Memory returns the last measurement of the node's memory.
func (b *ResponseBudget) Memory() memorybudget.Usage {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.memory
}

// Used returns the bytes that are reserved or wait to be read.
func (b *ResponseBudget) Used() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}

// fitsLocked reports whether a tenant may use so many more bytes. A response larger than the whole budget fits into an empty
// budget.
func (b *ResponseBudget) fitsLocked(tenant string, bytes int64) bool {
	limit := b.memory.MaxResponseBytes()
	return min(bytes, limit)+b.byTenant[tenant] <= limit-b.used
}

// isFull reports whether not even a new tenant would get memory.
func (b *ResponseBudget) isFull() bool { return !b.hasSpace("", SmallResponse) }

// hasSpace reports whether a tenant may use so many more bytes.
func (b *ResponseBudget) hasSpace(tenant string, bytes int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.fitsLocked(tenant, bytes)
}

// add counts bytes for a tenant, even beyond the limit. A negative number frees memory and wakes the waiters that now fit.
func (b *ResponseBudget) add(tenant string, bytes int64) {
	if bytes == 0 {
		return
	}
	b.mu.Lock()
	b.addLocked(tenant, bytes)
	var ready []*budgetWaiter
	if bytes < 0 {
		ready = b.grantWaitersLocked()
	}
	b.mu.Unlock()
	if len(ready) > 0 {
		go func() { // the caller may hold a lock that the callbacks need
			for _, w := range ready {
				w.done(true)
			}
		}()
	}
}

func (b *ResponseBudget) addLocked(tenant string, bytes int64) {
	if b.byTenant == nil {
		b.byTenant = map[string]int64{}
	}
	b.used += bytes
	b.byTenant[tenant] += bytes
	if b.byTenant[tenant] == 0 {
		delete(b.byTenant, tenant)
	}
}

// reserve counts the bytes of a response that is yet to be created, and returns true. If the bytes do not fit, it returns false
// and calls done later: with true once the bytes are reserved, or with false after budgetWaitTimeout.
func (b *ResponseBudget) reserve(tenant string, bytes int64, done func(ok bool)) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.hasWaiterLocked(tenant) && b.fitsLocked(tenant, bytes) {
		b.addLocked(tenant, bytes)
		return true
	}
	w := &budgetWaiter{tenant: tenant, bytes: bytes, done: done}
	w.timer = time.AfterFunc(budgetWaitTimeout, func() {
		if b.cancelWait(w) {
			done(false)
		}
	})
	b.waiting = append(b.waiting, w)
	return false
}

// hasWaiterLocked reports whether a request of the tenant is waiting. Later requests must not overtake that request.
func (b *ResponseBudget) hasWaiterLocked(tenant string) bool {
	for _, w := range b.waiting {
		if w.tenant == tenant {
			return true
		}
	}
	return false
}

// cancelWait removes a waiter from the queue. It returns false if the waiter has already got its memory.
func (b *ResponseBudget) cancelWait(w *budgetWaiter) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, other := range b.waiting {
		if other == w {
			b.waiting = append(b.waiting[:i:i], b.waiting[i+1:]...)
			return true
		}
	}
	return false
}

// grantWaitersLocked reserves memory for the waiters that fit, and removes them from the queue. Tenants are served round-robin.
func (b *ResponseBudget) grantWaitersLocked() (ready []*budgetWaiter) {
	for again := true; again; {
		again = false
		blocked := map[string]bool{}
		for i, w := range b.waiting {
			if blocked[w.tenant] || !b.fitsLocked(w.tenant, w.bytes) {
				blocked[w.tenant] = true
				continue
			}
			w.timer.Stop()
			b.addLocked(w.tenant, w.bytes)
			ready = append(ready, w)
			b.waiting = rotateTenant(b.waiting, i)
			again = true
			break
		}
	}
	return ready
}

// rotateTenant removes the waiter at index served from the queue, and moves the other waiters of its tenant to the end.
func rotateTenant(queue []*budgetWaiter, served int) []*budgetWaiter {
	first, last := make([]*budgetWaiter, 0, len(queue)), []*budgetWaiter(nil)
	for i, w := range queue {
		switch {
		case i == served:
		case w.tenant == queue[served].tenant:
			last = append(last, w)
		default:
			first = append(first, w)
		}
	}
	return append(first, last...)
}

// budgetExhausted is the error for a request that got no response memory. The request has had no effect.
func budgetExhausted(tenant string) *api.Error {
	return apierror.Overloaded(
		"too many unread responses for %s on this node: read them, request less data at a time, or send requests sequentially", tenant)
}

package coordinator

import (
	"context"
	"sync"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/internal/jobplan"
	"github.com/conch-lock/conch/coordinator/service"
)

// runPlanner responds to a cell's PlanRun requests outside the event loop. The limit on requests in flight also limits its goroutines.
type runPlanner struct {
	background func(f func(ctx context.Context))
	logPanic   func(p any, c *service.Call)

	mu     sync.Mutex
	queues map[string]*planQueue // by tenant; only for tenants with requests in progress
}

// planQueue allows one plan at a time for a tenant. One tenant's plans can thus neither occupy all CPUs, nor delay another tenant.
type planQueue struct {
	running  sync.Mutex
	requests int // running and waiting requests; guarded by runPlanner.mu
}

// awaitTurn waits until the tenant has no other plan in progress. The caller must call done after its plan.
func (r *runPlanner) awaitTurn(tenant string) (done func()) {
	r.mu.Lock()
	if r.queues == nil {
		r.queues = map[string]*planQueue{}
	}
	queue := r.queues[tenant]
	if queue == nil {
		queue = &planQueue{}
		r.queues[tenant] = queue
	}
	queue.requests++
	r.mu.Unlock()
	queue.running.Lock()
	return func() {
		queue.running.Unlock()
		r.mu.Lock()
		defer r.mu.Unlock()
		queue.requests--
		if queue.requests == 0 {
			delete(r.queues, tenant)
		}
	}
}

// plan implements [service.Config.PlanRun].
func (r *runPlanner) plan(c *service.Call, q *api.PlanRunRequest, record *api.KeyValue, clock *api.CellClock) {
	tenant := c.Tenant()
	r.background(func(ctx context.Context) {
		defer func() {
			if p := recover(); p != nil {
				r.logPanic(p, c)
				c.Reject(apierror.Internal(p))
			}
		}()
		done := r.awaitTurn(tenant)
		defer done()
		if ctx.Err() != nil || c.IsFinished() {
			c.Reject(apierror.Stopping())
			return
		}
		plan, err := jobplan.Plan(q, record, clock)
		if err != nil {
			c.Reject(apierror.Invalid("%v", err))
			return
		}
		c.Respond(&api.Response{Result: &api.Response_PlanRun{PlanRun: plan}})
	})
}

package coordinator

import (
	"context"
	"sync"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/jobplan"
	"github.com/conch-lock/conch/coordinator/refusal"
	"github.com/conch-lock/conch/coordinator/service"
)

// runPlanner responds to a cell's PlanRun requests outside the event loop. The limit on requests in flight also limits its goroutines.
type runPlanner struct {
	background func(f func(ctx context.Context))
	logPanic   func(p any, c *service.Call)

	mu sync.Mutex // allows one plan at a time, so that a cell's plans cannot occupy all CPUs
}

// plan implements [service.Config.PlanRun].
func (r *runPlanner) plan(c *service.Call, q *api.PlanRunRequest, record *api.KeyValue, clock *api.CellClock) {
	r.background(func(ctx context.Context) {
		defer func() {
			if p := recover(); p != nil {
				r.logPanic(p, c)
				c.Reject(refusal.Internal(p))
			}
		}()
		r.mu.Lock()
		defer r.mu.Unlock()
		if ctx.Err() != nil || c.Over() {
			c.Reject(refusal.Stopping())
			return
		}
		plan, err := jobplan.Plan(q, record, clock)
		if err != nil {
			c.Reject(refusal.Invalid("%v", err))
			return
		}
		c.Respond(&api.Response{Result: &api.Response_PlanRun{PlanRun: plan}})
	})
}

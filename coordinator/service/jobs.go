package service

import (
	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
)

const (
	// planOverheadBytes estimates how much larger the response to PlanRun is than the job's record.
	planOverheadBytes = 4 << 10
	// planBytesPerRequest is how much of a job's record counts as one more request against the sender's rate quota.
	planBytesPerRequest = 32 << 10
)

// accessForPlanRun requires the same permission as a read of the job's record.
func accessForPlanRun(q *api.PlanRunRequest) machine.Access {
	return needsReadRange(&api.RangeRequest{Key: []byte(rbac.Runs + q.GetName())})
}

// planRun reads a job's record and the cell's clock, and has the plan computed outside the event loop.
func (in *queryHandler) planRun(c *Call, q *api.PlanRunRequest) {
	if in.cfg.PlanRun == nil {
		in.reject(c, apierror.New(api.Code_NOT_ENABLED, "this node does not plan the runs of jobs"))
		return
	}
	read := func() {
		rec, _ := in.machine().Store().Get(store.Keys, rbac.Runs+q.GetName())
		millis, moved := in.cell.Clock()
		c.Charge(len(rec.Value) / planBytesPerRequest)
		in.withResponseMemory(c, len(rec.Value)+planOverheadBytes, func() {
			in.cfg.PlanRun(c, q, encodeKeyValue(rec), &api.CellClock{UnixMs: millis, MovedMs: moved})
		})
	}
	in.reads.runAfterCatchUp(c, func() { in.runWithClocks(c, read) })
}

package coordinator

import (
	"context"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/internal/capacity"
	"github.com/conch-lock/conch/coordinator/placement"
)

// maxQuotaSyncTimeout is how long a cell waits to learn the current maximum cell quota. After that, the cell uses this node's
// copy of the maximum.
const maxQuotaSyncTimeout = time.Second

// checkQuota returns an error response if a cell may not have the given storage quota, and otherwise a response with the cell's
// memory warning. A quota that is not raised is never rejected. It must not be called from an event loop.
func (cs *cellRegistry) checkQuota(ctx context.Context, cell string, quota uint64, raises bool) *api.Response {
	if raises && cell != DefaultCell {
		sync, cancel := context.WithTimeout(ctx, maxQuotaSyncTimeout)
		_ = cs.defaultCell.confirmLinearizableRead(sync)
		cancel()
		if limit := cs.MaxCellQuota(); limit != 0 && quota > limit {
			return &api.Response{Error: apierror.New(api.Code_CELL_REFUSED,
				"the quota of cell %s must be at most %.1f MiB, got %.1f MiB: ask an administrator of cell %s to run conch settings --max-cell-quota SIZE",
				cell, float64(limit)/(1<<20), float64(quota)/(1<<20), DefaultCell)}
		}
	}
	cluster, _ := cellsAdapter{cs.defaultCell}.surveyCluster(ctx) // a failed survey lists no cells
	if raises {
		if e := placement.CheckQuotaIncrease(cluster, cell, quota); e != nil {
			return &api.Response{Error: e}
		}
	}
	return &api.Response{
		Result: &api.Response_Configure{Configure: &api.ConfigureResponse{MemoryWarning: capacity.MemoryWarningFor(cluster, cell, quota)}},
	}
}

// MaxCellQuota implements [service.Platform].
func (cs *cellRegistry) MaxCellQuota() uint64 { return cs.defaultCell.stats.maxCellQuota.Load() }

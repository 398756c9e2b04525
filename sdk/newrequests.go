package sdk

import (
	"context"
	"errors"
	"time"

	"github.com/conch-lock/conch/api"
)

// newCellLevelTimeout is how long a new cell may take to reach its highest feature level.
const newCellLevelTimeout = time.Second

// newCellRetryInterval is the time between two attempts of a request that a new cell has not enabled yet.
const newCellRetryInterval = 50 * time.Millisecond

// doAtNewestLevel is like do, for a request that needs the newest feature level. A new cell starts at an older level, so
// doAtNewestLevel retries after ErrNotEnabled until newCellLevelTimeout has passed.
func (c *callTable) doAtNewestLevel(ctx context.Context, op, name string, req *api.Request, k retryPolicy) (*api.Response, error) {
	for waited := time.Duration(0); ; waited += newCellRetryInterval {
		resp, err := c.do(ctx, op, name, &api.Request{Op: req.Op}, k)
		if !errors.Is(err, ErrNotEnabled) || waited >= newCellLevelTimeout || !sleepContext(ctx, newCellRetryInterval) {
			return resp, err
		}
	}
}

// retryIfCellIsNewLocked resends a claim after a backoff if the cell has not enabled one of its options, because a new cell enables
// them within newCellLevelTimeout. It reports whether it resends the claim.
func (cl *claim) retryIfCellIsNewLocked(err error) bool {
	now, rejection := cl.session.table.cfg.Now(), (*Error)(nil)
	if cl.decided || !cl.hasOptionAboveFirstLevel() || !errors.As(err, &rejection) || rejection.Code != CodeNotEnabled {
		return false
	}
	if cl.firstErrNotEnabledAt == 0 {
		cl.firstErrNotEnabledAt = now
	}
	if now-cl.firstErrNotEnabledAt >= newCellLevelTimeout {
		return false
	}
	cl.resendAfterBackoffLocked(rejection)
	return true
}

// hasOptionAboveFirstLevel reports whether the claim has an option that a cell rejects at the feature level at which it starts.
func (cl *claim) hasOptionAboveFirstLevel() bool {
	if cl.req.GetCampaign().GetLockDelayMs() != 0 {
		return true
	}
	holdTime := cl.requestedHoldTime()
	return holdTime.GetAtLeastMs() != 0 || holdTime.GetAtMostMs() != 0 || cl.req.GetAcquire().GetAny()
}

package sdk

import (
	"context"
	"errors"
	"time"

	"github.com/conch-lock/conch/api"
)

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

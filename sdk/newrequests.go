package sdk

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/api"
)

const (
	// newCellLevelTimeout is how long a new cell may take to reach its highest feature level.
	newCellLevelTimeout = 3 * time.Second
	// minLevelTimeout is how long a caller with a near deadline waits for that level. It is enough unless the nodes are far apart.
	minLevelTimeout = time.Second
)

// newCellRetryInterval is the time between two attempts of a request that a new cell has not enabled yet.
const newCellRetryInterval = 50 * time.Millisecond

// doAtNewestLevel is like do, for a request that needs the newest feature level. A new cell starts at an older level, so
// doAtNewestLevel retries after ErrNotEnabled for a while.
func (c *callTable) doAtNewestLevel(ctx context.Context, op, name string, req *api.Request, k retryPolicy) (*api.Response, error) {
	deadline := c.cfg.Now() + levelTimeout(timeLeft(ctx))
	for {
		resp, err := c.do(ctx, op, name, &api.Request{Op: req.Op}, k)
		if !errors.Is(err, ErrNotEnabled) || c.cfg.Now() >= deadline || !sleepContext(ctx, newCellRetryInterval) {
			return resp, err
		}
	}
}

// timeLeft returns the time until the deadline of ctx, or 0 without a deadline.
func timeLeft(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return time.Until(deadline)
	}
	return 0
}

// levelTimeout returns how long a request waits for the newest feature level. The wait ends well before the caller's timeout, so that
// the caller of an old cell gets ErrNotEnabled. callerTimeout is 0 without a deadline.
func levelTimeout(callerTimeout time.Duration) time.Duration {
	if callerTimeout == 0 {
		return newCellLevelTimeout
	}
	return min(max(callerTimeout/2, minLevelTimeout), newCellLevelTimeout)
}

// retryIfCellIsNewLocked resends a claim after a backoff if the cell has not enabled one of its options, because a new cell enables
// them within newCellLevelTimeout. It reports whether it resends the claim.
func (cl *claim) retryIfCellIsNewLocked(err error) bool {
	now, rejection := cl.session.table.cfg.Now(), (*Error)(nil)
	if cl.decided || !cl.usesHigherLevel() || !errors.As(err, &rejection) || rejection.Code != CodeNotEnabled {
		return false
	}
	if cl.firstErrNotEnabledAt == 0 {
		cl.firstErrNotEnabledAt = now
	}
	if now-cl.firstErrNotEnabledAt >= cl.levelTimeoutLocked() {
		return false
	}
	cl.resendAfterBackoffLocked(rejection)
	return true
}

// recordCallerTimeout records how much time the caller has left, if the claim may have to wait for a feature level.
func (cl *claim) recordCallerTimeout(ctx context.Context) {
	if cl.usesHigherLevel() {
		cl.callerTimeout = timeLeft(ctx)
	}
}

// levelTimeoutLocked returns how long the claim waits for the cell to enable its options. A campaign that can do without its lock delay
// leaves most of the caller's time for that attempt.
func (cl *claim) levelTimeoutLocked() time.Duration {
	if cl.callerTimeout == 0 || cl.requiresHigherLevel() {
		return levelTimeout(cl.callerTimeout)
	}
	return min(newCellLevelTimeout, cl.callerTimeout/4)
}

// usesHigherLevel reports whether the claim has an option that the feature level at which a cell starts lacks.
func (cl *claim) usesHigherLevel() bool {
	return cl.requiresHigherLevel() || cl.req.GetCampaign().GetLockDelayMs() != 0
}

// requiresHigherLevel reports whether the claim fails at the feature level at which a cell starts.
func (cl *claim) requiresHigherLevel() bool {
	holdTime := cl.requestedHoldTime()
	return holdTime.GetAtLeastMs() != 0 || holdTime.GetAtMostMs() != 0 || cl.req.GetAcquire().GetAny()
}

// retryWithoutLockDelayLocked resends a campaign without its lock delay if the cell does not support election delays, and reports
// whether it did. The sequence number stays the same, so that the first request's result counts if another node accepted it.
func (cl *claim) retryWithoutLockDelayLocked(err error) bool {
	if cl.decided || cl.req.GetCampaign().GetLockDelayMs() == 0 || cl.requiresHigherLevel() || !errors.Is(err, ErrNotEnabled) {
		return false
	}
	c := cl.session.table
	c.log.Warn("campaigning without the lock delay", "name", cl.name(), "error", err)
	cl.req = proto.Clone(cl.req).(*api.Request)
	campaign := cl.req.GetCampaign()
	campaign.LockDelayMs = 0
	if campaign.WaitMs != 0 { // The wait for the feature level counts towards the wait limit.
		campaign.WaitMs -= min(campaign.WaitMs-1, ceilMillis(c.cfg.Now()-cl.firstErrNotEnabledAt))
	}
	cl.resendLocked()
	return true
}

package terraform

import (
	"context"
	"strconv"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend"
	"github.com/conch-lock/conch/internal/shellcmd"
)

// staleUnlockWindow is how long after a force-unlock an unlock without an ID is rejected. Two people often force-unlock the same crashed
// run, and the second request would free the new run of the first person.
const staleUnlockWindow = time.Hour

// unlock releases the lock, or returns its holder if the holder has a different ID. A normal unlock repeats the lock info from
// LOCK, and force-unlock sends only an ID or nothing. Both also end the wait for a run that has lost its lock.
func (c *stateRequest) unlock(ctx context.Context, i lockInfo) (*lockHolder, *api.Error) {
	h, e := c.currentHolder(ctx)
	switch {
	case e != nil || h == nil || h.token == 0:
		return nil, e
	case i.ID != "" && i.ID != h.info.ID:
		return h, nil
	case i.ID == "" && !h.isStopping:
		if e := c.checkNoRecentForceUnlock(ctx, h); e != nil {
			return nil, e
		}
	}
	if forced := i.ID == "" || (i.Operation == "" && h.info.Operation != ""); !forced && h.isTerraform {
		// SESSION_NOT_FOUND means that another identity holds the lock
		if e := c.releaseLock(ctx, h); e.GetCode() != api.Code_SESSION_NOT_FOUND {
			return nil, e
		}
	}
	return nil, c.forceUnlock(ctx, h)
}

// forceUnlock breaks the lock by force, which the audit log records.
func (c *stateRequest) forceUnlock(ctx context.Context, h *lockHolder) *api.Error {
	_, e := frontend.DoIdempotent[*api.BreakLockResponse](ctx, c.Client, &api.BreakLockRequest{
		Name:       c.key,
		ForceToken: h.token,
		Reason:     "force-unlock of " + frontend.TruncateLabel(h.info.ID, maxLockIDBytes),
	})
	switch e.GetCode() {
	case api.Code_OK:
		if h.isTerraform && c.CloseSession(ctx, h.session).GetCode() == api.Code_SESSION_NOT_FOUND {
			// Without permission to end the empty session, it remains until its TTL expires.
			_, _ = frontend.Do[*api.EndSessionResponse](ctx, c.Client, &api.EndSessionRequest{
				Session: h.session, Reason: "its lock was broken by force-unlock",
			})
		}
	case api.Code_TOKEN_MISMATCH, api.Code_LOCK_NOT_FOUND: // the grant has ended meanwhile
	case api.Code_PERMISSION_DENIED:
		if !h.isTerraform || c.forceUnlockOwnRun(ctx, h) != nil {
			return e
		}
	default:
		return e
	}
	return nil
}

// forceUnlockOwnRun frees a lock of the caller's identity, which needs no permission. It closes the run's session in place of a
// release, so that the lock's history tells the force-unlock from the end of a run.
func (c *stateRequest) forceUnlockOwnRun(ctx context.Context, h *lockHolder) *api.Error {
	if h.isStopping {
		return c.releaseLock(ctx, h)
	}
	return c.CloseSession(ctx, h.session)
}

// checkNoRecentForceUnlock returns an error if an earlier holder was forced out within staleUnlockWindow.
func (c *stateRequest) checkNoRecentForceUnlock(ctx context.Context, h *lockHolder) *api.Error {
	history, e := frontend.DoIdempotent[*api.LockHistoryResponse](ctx, c.Client, &api.LockHistoryRequest{Name: c.key})
	for _, t := range history.GetTenures() {
		if age := time.Since(time.UnixMilli(t.GetToUnixMs())); t.GetToken() != h.token && wasForcedOut(t) && age < staleUnlockWindow {
			return frontend.Errorf(api.Code_NOT_HOLDER, "lock %s was force-unlocked %v ago, so this request without a lock ID may mean "+
				"that earlier run, and nothing was changed: if the current run %s has ended too, send UNLOCK with its ID, or run %s",
				c.key, max(age, 0).Round(time.Second), h.info.ID,
				shellcmd.Format("conch locks break %s --force --token=%s --reason=crashed", c.key, strconv.FormatUint(h.token, 10)))
		}
	}
	return e
}

// wasForcedOut reports whether a force-unlock or an operator ended a tenure.
func wasForcedOut(t *api.LockTenure) bool {
	switch t.GetEnded() {
	case api.EndReason_END_BROKEN, api.EndReason_END_ENDED:
		return true
	case api.EndReason_END_CLOSED:
		return t.GetLabels()["client"] == clientKind
	}
	return false
}

package sdk

import (
	"context"
	"time"

	"github.com/conch-lock/conch/api"
)

// ShowLock returns a lock with its holders and waiters. It returns ErrLockNotFound if the lock has neither.
func (c *Client) ShowLock(ctx context.Context, name string) (LockInfo, error) {
	if err := validate.LockName("show lock", name); err != nil {
		return LockInfo{}, err
	}
	resp, err := c.calls.do(ctx, "show lock", name, &api.Request{Op: &api.Request_ShowLock{ShowLock: &api.ShowLockRequest{
		Cell: c.cfg.Cell, Name: name,
	}}}, idempotent)
	if err != nil {
		return LockInfo{}, err
	}
	info := lockInfoOf(resp.GetShowLock().GetLock(), time.Now())
	info.UsualHoldMillis = int64(resp.GetShowLock().GetUsualHoldMs())
	return info, nil
}

// CheckToken reports whether a fencing token belongs to a current holder of a lock. The read is linearizable, but
// the result may be out of date when it arrives. It is safer to let the protected resource compare tokens itself.
func (c *Client) CheckToken(ctx context.Context, name string, token Token) (TokenCheck, error) {
	if err := validate.LockName("check token", name); err != nil {
		return TokenCheck{}, err
	}
	resp, err := c.calls.do(ctx, "check token", name, &api.Request{Op: &api.Request_CheckToken{CheckToken: &api.CheckTokenRequest{
		Cell: c.cfg.Cell, Name: name, Token: uint64(token),
	}}}, idempotent)
	if err != nil {
		return TokenCheck{}, err
	}
	r := resp.GetCheckToken()
	c.mu.Lock()
	defer c.mu.Unlock()
	// The cell accepts every token of a cached lock's token block, so the client checks the tenure itself.
	block, held := c.sessions.findTokenBlockLocked(name, token)
	return TokenCheck{
		Current:      r.GetCurrent() && (block == nil || held),
		CurrentToken: Token(r.GetCurrentToken()),
		Revision:     r.GetRevision(),
	}, nil
}

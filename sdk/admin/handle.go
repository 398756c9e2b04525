package admin

import (
	"context"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/internal/convert"
)

// HandleRenewal is the result of [Client.RenewHandle].
type HandleRenewal struct {
	// TTL is the time that each renewal grants.
	TTL time.Duration
	// Remaining is how long the lock stays held without another renewal. It is less than TTL if [sdk.AtMost] ends the lock sooner.
	Remaining time.Duration
}

// RenewHandle is like [sdk.Client.RenewHandle], and also returns how long the lock stays held.
func (c *Client) RenewHandle(ctx context.Context, h sdk.Handle, ttl time.Duration) (HandleRenewal, error) {
	r, err := c.conn.RenewHandle(ctx, h, ttl)
	return HandleRenewal{TTL: convert.Duration(r.GetTtlMs()), Remaining: convert.Duration(r.GetRemainingMs())}, err
}

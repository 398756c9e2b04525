package admin

import (
	"context"

	"github.com/conch-lock/conch/api"
)

// Compact drops the history before a revision.
func (c *Client) Compact(ctx context.Context, revision uint64) error {
	_, err := c.conn.Do(ctx, "compact", "", &api.Request{Op: &api.Request_Compact{Compact: &api.CompactRequest{
		Cell: c.cfg.Cell, Revision: revision,
	}}}, nonIdempotent)
	return err
}

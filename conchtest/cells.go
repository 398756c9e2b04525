package conchtest

import (
	"context"

	"github.com/conch-lock/conch/sdk"
)

// Cell creates a cell, and returns a client of it. Tests that share a cluster have locks, keys and tokens of their own that way.
// [Cluster.Dial] with [sdk.Config.Cell] gives further clients.
func (c *Cluster) Cell(name string) *sdk.Client {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	first := c.Client()
	defer first.Close()
	if err := first.CreateCell(ctx, name, sdk.CellConfig{}); err != nil {
		c.t.Fatalf("conchtest: %v", err)
	}
	return c.Dial(sdk.Config{Cell: name})
}

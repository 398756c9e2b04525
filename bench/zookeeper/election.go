package zookeeper

import (
	"context"
	"errors"

	"github.com/go-zookeeper/zk"
)

// Campaign creates an ephemeral node with the value. While another client owns the node, Campaign watches the node and
// retries.
func (c *client) Campaign(ctx context.Context, election, value string) (func(context.Context) error, error) {
	path := "/elections/" + election
	for {
		_, err := c.conn.Create(path, []byte(value), zk.FlagEphemeral, zk.WorldACL(zk.PermAll))
		if err == nil {
			return func(context.Context) error { return c.conn.Delete(path, -1) }, nil
		}
		if !errors.Is(err, zk.ErrNodeExists) {
			return nil, err
		}
		exists, _, changed, err := c.conn.ExistsW(path)
		if err != nil {
			return nil, err
		}
		if !exists {
			continue
		}
		if err := waitForEvent(ctx, changed); err != nil {
			return nil, err
		}
	}
}

// Observe reads and watches the election's node.
func (c *client) Observe(ctx context.Context, election string, seen func(value string)) error {
	path := "/elections/" + election
	for ctx.Err() == nil {
		value, _, changed, err := c.conn.GetW(path)
		if err == nil {
			seen(string(value))
		} else if errors.Is(err, zk.ErrNoNode) {
			var exists bool
			exists, _, changed, err = c.conn.ExistsW(path)
			if err == nil && exists {
				continue
			}
		}
		if err != nil {
			return err
		}
		if err := waitForEvent(ctx, changed); err != nil && ctx.Err() == nil {
			return err
		}
	}
	return nil
}

func waitForEvent(ctx context.Context, changed <-chan zk.Event) error {
	select {
	case e := <-changed:
		return e.Err
	case <-ctx.Done():
		return ctx.Err()
	}
}

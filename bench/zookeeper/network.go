package zookeeper

import (
	"context"

	"github.com/go-zookeeper/zk"

	"github.com/conch-lock/conch/bench/system"
)

// ConnectAndLock implements [system.Networked].
func (s *System) ConnectAndLock(ctx context.Context, endpoint, lock string) (func(), error) {
	conn, err := connectSession(ctx, []string{endpoint}, defaultTTL)
	if err != nil {
		return nil, err
	}
	c := &client{conn: conn, recipe: recipeSequential, locks: make(map[string]*zk.Lock)}
	if _, err := c.Lock(ctx, lock); err != nil {
		conn.Close()
		return nil, err
	}
	return conn.Close, nil
}

// Programs returns nothing, because ZooKeeper has no tool that runs a command under a lock.
func (s *System) Programs() []system.Program { return nil }

package zookeeper

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/conch-lock/conch/bench/system"
)

const (
	maxConcurrency = 32 // the most sessions that are opened at the same time
	defaultTTL     = 10 * time.Second
)

// Dial opens sessions. The sessions also close when ctx ends, because the library does not support contexts, and only
// closing the connection ends a hung call.
func (s *System) Dial(ctx context.Context, endpoints []string, recipe, clients int, ttl time.Duration) (*system.Fleet, error) {
	if ttl == 0 {
		ttl = defaultTTL
	}
	all := make([]*client, clients)
	fleet := &system.Fleet{Close: func() {
		var workers sync.WaitGroup
		for _, c := range all {
			if c != nil {
				workers.Go(c.conn.Close)
			}
		}
		workers.Wait()
	}}
	err := system.Parallel(ctx, clients, maxConcurrency, func(dialing context.Context, i int) error {
		conn, err := connectSession(dialing, endpoints, ttl)
		if err != nil {
			return err
		}
		context.AfterFunc(ctx, conn.Close) // Closing makes the library's pending calls fail.
		all[i] = &client{conn: conn, recipe: recipe, locks: make(map[string]*zk.Lock)}
		return nil
	})
	for _, folder := range []string{"/locks", "/keys", "/elections"} {
		if err == nil {
			_, err = all[0].conn.Create(folder, nil, 0, zk.WorldACL(zk.PermAll))
			if errors.Is(err, zk.ErrNodeExists) {
				err = nil
			}
		}
	}
	if err != nil {
		fleet.Close()
		return nil, err
	}
	for _, c := range all {
		fleet.Clients = append(fleet.Clients, c)
	}
	return fleet, nil
}

// connectSession connects to ZooKeeper, and returns when the session is established.
func connectSession(ctx context.Context, endpoints []string, ttl time.Duration) (*zk.Conn, error) {
	conn, events, err := zk.Connect(endpoints, ttl, zk.WithLogInfo(false), zk.WithLogger(discardLogger{}))
	if err != nil {
		return nil, err
	}
	for {
		select {
		case e := <-events:
			if e.State != zk.StateHasSession {
				continue
			}
			go func() { // The goroutine ends when the connection is closed.
				for range events {
				}
			}()
			return conn, nil
		case <-ctx.Done():
			conn.Close()
			return nil, fmt.Errorf("zookeeper: open a session: %w", ctx.Err())
		}
	}
}

type discardLogger struct{}

func (discardLogger) Printf(string, ...any) {}

// client is a benchmark client with one session.
type client struct {
	conn   *zk.Conn
	recipe int
	locks  map[string]*zk.Lock // the locks of the sequential recipe, which are created once
}

// Lock waits in the library, and closes the connection when ctx ends.
func (c *client) Lock(ctx context.Context, name string) (func(context.Context) error, error) {
	stop := context.AfterFunc(ctx, c.conn.Close)
	defer stop()
	path := "/locks/" + name
	if c.recipe == recipeSequential {
		l, ok := c.locks[path]
		if !ok {
			l = zk.NewLock(c.conn, path, zk.WorldACL(zk.PermAll))
			c.locks[path] = l
		}
		return func(context.Context) error { return l.Unlock() }, l.Lock()
	}
	path += ".node" // The sequential recipe uses the plain name for a parent node.
	_, err := c.conn.Create(path, nil, zk.FlagEphemeral, zk.WorldACL(zk.PermAll))
	if errors.Is(err, zk.ErrNodeExists) {
		return nil, system.ErrHeld
	}
	return func(context.Context) error { return c.conn.Delete(path, -1) }, err
}

// Get syncs the server with the leader, and then reads the key.
func (c *client) Get(_ context.Context, key string) ([]byte, error) {
	path := "/keys/" + key
	if _, err := c.conn.Sync(path); err != nil {
		return nil, err
	}
	value, _, err := c.conn.Get(path)
	return value, err
}

func (c *client) Put(_ context.Context, key string, value []byte) error {
	path := "/keys/" + key
	_, err := c.conn.Set(path, value, -1)
	if errors.Is(err, zk.ErrNoNode) {
		_, err = c.conn.Create(path, value, 0, zk.WorldACL(zk.PermAll))
	}
	return err
}

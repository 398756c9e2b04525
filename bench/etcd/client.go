package etcd

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"go.uber.org/zap"

	"github.com/conch-lock/conch/bench/system"
)

const (
	maxConcurrency = 64 // the most connections or sessions that are opened at the same time
	defaultTTL     = 60 * time.Second
)

func newClient(endpoints []string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
}

// openConnections opens the connections that the recipe needs for the given number of clients. The library connects a
// client to every given endpoint, and sends requests to the endpoints in turn.
func openConnections(ctx context.Context, recipe, clients int, endpoints func(i int) []string) ([]*clientv3.Client, error) {
	all := make([]*clientv3.Client, 1)
	if recipe == recipeMutex {
		all = make([]*clientv3.Client, clients)
	}
	err := system.Parallel(ctx, len(all), maxConcurrency, func(_ context.Context, i int) (err error) {
		all[i], err = newClient(endpoints(i))
		return err
	})
	if err != nil {
		closeConnections(all)
		return nil, err
	}
	return all, nil
}

func closeConnections(all []*clientv3.Client) {
	for _, c := range all {
		if c != nil {
			_ = c.Close()
		}
	}
}

// Dial opens the connections, and creates the session or the lease that owns each client's locks.
func (s *System) Dial(ctx context.Context, endpoints []string, recipe, clients int, ttl time.Duration) (*system.Fleet, error) {
	if ttl == 0 {
		ttl = defaultTTL
	}
	shared, err := openConnections(ctx, recipe, clients, func(i int) []string {
		if recipe == recipeMutex { // Each client gets a single endpoint, and therefore a single connection.
			return endpoints[i%len(endpoints) : i%len(endpoints)+1]
		}
		return endpoints
	})
	if err != nil {
		return nil, err
	}
	all, closers := make([]system.Client, clients), make([]func(), clients)
	err = system.Parallel(ctx, clients, maxConcurrency, func(ctx context.Context, i int) error {
		c := shared[i%len(shared)]
		// The session is not bound to ctx, and lives until Close.
		session, err := concurrency.NewSession(c, concurrency.WithTTL(int(ttl/time.Second)))
		if err != nil {
			return err
		}
		closers[i] = func() { _ = session.Close() }
		if recipe == recipeMutex {
			all[i] = &mutexClient{kvClient{c}, session}
		} else {
			all[i] = &transactionClient{kvClient{c}, session.Lease()}
		}
		return nil
	})
	fleet := &system.Fleet{Clients: all, Close: func() {
		var workers sync.WaitGroup
		for _, end := range closers {
			if end != nil {
				workers.Go(end)
			}
		}
		workers.Wait()
		closeConnections(shared)
	}}
	if err != nil {
		fleet.Close()
		return nil, err
	}
	return fleet, nil
}

// kvClient reads and writes keys.
type kvClient struct{ c *clientv3.Client }

func (k kvClient) Get(ctx context.Context, key string) ([]byte, error) {
	r, err := k.c.Get(ctx, key)
	if err != nil {
		return nil, err
	}
	if len(r.Kvs) == 0 {
		return nil, fmt.Errorf("etcd: no key %q", key)
	}
	return r.Kvs[0].Value, nil
}

func (k kvClient) Put(ctx context.Context, key string, value []byte) error {
	_, err := k.c.Put(ctx, key, string(value))
	return err
}

// LockInNewSession implements [system.SessionLocker] with etcd's Lock API.
func (k kvClient) LockInNewSession(ctx context.Context, name string, ttl, _ time.Duration) error {
	lease, err := k.c.Grant(ctx, int64(ttl/time.Second))
	if err != nil {
		return err
	}
	request := &v3lockpb.LockRequest{Name: []byte("/locks/" + name), Lease: int64(lease.ID)}
	_, err = v3lockpb.NewLockClient(k.c.ActiveConnection()).Lock(ctx, request)
	return err
}

// mutexClient uses the locks and elections of etcd's package concurrency.
type mutexClient struct {
	kvClient
	session *concurrency.Session
}

func (c *mutexClient) Lock(ctx context.Context, name string) (func(context.Context) error, error) {
	m := concurrency.NewMutex(c.session, "/locks/"+name)
	if err := m.Lock(ctx); err != nil {
		return nil, err
	}
	return m.Unlock, nil
}

func (c *mutexClient) Campaign(ctx context.Context, election, value string) (func(context.Context) error, error) {
	e := concurrency.NewElection(c.session, "/elections/"+election)
	if err := e.Campaign(ctx, value); err != nil {
		return nil, err
	}
	return e.Resign, nil
}

func (c *mutexClient) Observe(ctx context.Context, election string, seen func(value string)) error {
	e := concurrency.NewElection(c.session, "/elections/"+election)
	for r := range e.Observe(ctx) {
		seen(string(r.Kvs[0].Value))
	}
	if ctx.Err() == nil {
		return errors.New("etcd: the observation ended by itself")
	}
	return nil
}

// transactionClient acquires and releases a lock with one transaction each.
type transactionClient struct {
	kvClient
	lease clientv3.LeaseID
}

func (c *transactionClient) Lock(ctx context.Context, name string) (func(context.Context) error, error) {
	key := "/locks/" + name
	r, err := c.c.Txn(ctx).
		If(clientv3.Compare(clientv3.CreateRevision(key), "=", 0)).
		Then(clientv3.OpPut(key, "", clientv3.WithLease(c.lease))).Commit()
	if err != nil {
		return nil, err
	}
	if !r.Succeeded {
		return nil, system.ErrHeld
	}
	created := r.Header.Revision
	return func(ctx context.Context) error {
		r, err := c.c.Txn(ctx).
			If(clientv3.Compare(clientv3.CreateRevision(key), "=", created)).
			Then(clientv3.OpDelete(key)).Commit()
		if err == nil && !r.Succeeded {
			err = fmt.Errorf("etcd: the lock %q was lost", name)
		}
		return err
	}, nil
}

package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

// work is what a client does again and again.
type work struct {
	name  string
	begin func(c *clientv3.Client, client int) (one func(ctx context.Context, n int) error, err error)
}

// works are what many clients do beside each other, for a while each.
func works(clients int, lasts time.Duration) (kinds []kind) {
	for _, w := range beside {
		kinds = append(kinds, kind{w.name, func(ctx context.Context, s *servers) ([]rate, error) {
			r, err := measure(ctx, w, s, clients, lasts)
			return []rate{r}, err
		}})
	}
	return kinds
}

var beside = []work{
	{"put", func(c *clientv3.Client, client int) (func(context.Context, int) error, error) {
		value := string(make([]byte, 256))
		return func(ctx context.Context, n int) error {
			_, err := c.Put(ctx, fmt.Sprintf("put/%d/%d", client, n%1000), value)
			return err
		}, nil
	}},
	{"get", func(c *clientv3.Client, client int) (func(context.Context, int) error, error) {
		return func(ctx context.Context, n int) error {
			_, err := c.Get(ctx, fmt.Sprintf("put/%d/%d", client, n%1000))
			return err
		}, nil
	}},
	{"transaction", func(c *clientv3.Client, client int) (func(context.Context, int) error, error) {
		return func(ctx context.Context, n int) error {
			key := fmt.Sprintf("txn/%d/%d", client, n)
			_, err := c.Txn(ctx).If(clientv3.Compare(clientv3.CreateRevision(key), "=", 0)).Then(clientv3.OpPut(key, "v")).Else(clientv3.OpGet(key)).Commit()
			return err
		}, nil
	}},
	{"mutex", func(c *clientv3.Client, client int) (func(context.Context, int) error, error) {
		s, err := concurrency.NewSession(c)
		if err != nil {
			return nil, err
		}
		return func(ctx context.Context, _ int) error { // eight clients share a lock
			m := concurrency.NewMutex(s, fmt.Sprint("mutex/", client/8))
			if err := m.Lock(ctx); err != nil {
				return err
			}
			return m.Unlock(ctx)
		}, nil
	}},
}

// measure returns what all clients did together.
func measure(ctx context.Context, w work, servers *servers, clients int, lasts time.Duration) (rate, error) {
	var ready, all sync.WaitGroup
	var done atomic.Int64
	errs := make(chan error, clients)
	begin := make(chan struct{})
	ready.Add(clients)
	timed, cancel := context.WithCancel(ctx)
	defer cancel()
	for i := range clients {
		all.Go(func() {
			c, err := clientv3.New(clientv3.Config{Endpoints: servers.endpoints, DialTimeout: 30 * time.Second, Logger: zap.NewNop()})
			var one func(context.Context, int) error
			if err == nil {
				defer func() { _ = c.Close() }()
				if _, err = c.Get(ctx, "warm"); err == nil {
					one, err = w.begin(c, i)
				}
			}
			ready.Done()
			<-begin
			for n := 0; err == nil && timed.Err() == nil; n++ {
				if err = one(timed, n); err == nil {
					done.Add(1)
				}
			}
			if timed.Err() == nil {
				errs <- err
			}
		})
	}
	ready.Wait()
	together := servers.begin()
	close(begin)
	select {
	case err := <-errs:
		cancel()
		all.Wait()
		return rate{}, err
	case <-time.After(lasts):
	}
	found := together.rate(w.name, int(done.Load()))
	cancel()
	all.Wait()
	return found, nil
}

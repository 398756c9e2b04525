package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	connections  = 16 // which the watches, or the leases, share
	changes      = 20 // of the key that all watch
	keysPerLease = 10
	atATime      = 16 // leases of a connection that are granted or revoked at a time
	beats        = 10 // keep-alives of each lease
)

// connect opens the connections. The caller must call end.
func connect(endpoints []string) (list []*clientv3.Client, end func(), err error) {
	end = func() {
		for _, c := range list {
			_ = c.Close()
		}
	}
	for range connections {
		c, err := clientv3.New(clientv3.Config{Endpoints: endpoints, DialTimeout: 30 * time.Second, Logger: zap.NewNop()})
		if err != nil {
			end()
			return nil, nil, err
		}
		list = append(list, c)
	}
	return list, end, nil
}

// share is how many of n watches or leases are on a connection.
func share(n, connection int) int { return (n + connection) / connections }

// together calls f for all numbers below n at the same time.
func together(n int, f func(i int) error) error {
	errs := make([]error, n)
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { errs[i] = f(i) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// watching has n watches of one key, which is then changed.
func watching(n int) func(context.Context, *servers) ([]rate, error) {
	return func(ctx context.Context, servers *servers) ([]rate, error) {
		clients, end, err := connect(servers.endpoints)
		if err != nil {
			return nil, err
		}
		defer end()
		watches := make([][]clientv3.WatchChan, connections)
		opening := servers.begin()
		err = together(connections, func(i int) error {
			for range share(n, i) {
				watches[i] = append(watches[i], clients[i].Watch(ctx, "watched", clientv3.WithCreatedNotify()))
			}
			for _, w := range watches[i] {
				if _, err := next(w); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		opened := opening.rate("watches opened", n)
		telling := servers.begin()
		for i := range changes {
			if _, err := clients[0].Put(ctx, "watched", fmt.Sprint(i)); err != nil {
				return nil, err
			}
		}
		err = together(connections, func(i int) error {
			for _, w := range watches[i] {
				for seen := 0; seen < changes; {
					r, err := next(w)
					if err != nil {
						return fmt.Errorf("after %d of %d changes: %w", seen, changes, err)
					}
					seen += len(r.Events)
				}
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		return []rate{opened, telling.rate("events to watches", n*changes)}, nil
	}
}

func next(w clientv3.WatchChan) (clientv3.WatchResponse, error) {
	r, open := <-w
	if !open {
		return r, errors.New("a watch has ended")
	}
	return r, r.Err()
}

// leasing has n leases, each with some keys: it grants them, keeps them alive, and revokes them.
func leasing(n int) func(context.Context, *servers) ([]rate, error) {
	return func(ctx context.Context, servers *servers) ([]rate, error) {
		clients, end, err := connect(servers.endpoints)
		if err != nil {
			return nil, err
		}
		defer end()
		ids := make([][]clientv3.LeaseID, connections)
		for i := range ids {
			ids[i] = make([]clientv3.LeaseID, share(n, i))
		}
		steps := []struct {
			name  string
			times int // that each lease has its turn
			do    func(c *clientv3.Client, ids []clientv3.LeaseID) error
		}{
			{"leases with ten keys", 1, func(c *clientv3.Client, ids []clientv3.LeaseID) error {
				return each(len(ids), func(i int) (err error) {
					ids[i], err = grant(ctx, c)
					return err
				})
			}},
			{"keep-alives", beats, func(c *clientv3.Client, ids []clientv3.LeaseID) error { return keepAlive(ctx, c, ids) }},
			{"leases revoked", 1, func(c *clientv3.Client, ids []clientv3.LeaseID) error {
				return each(len(ids), func(i int) error {
					_, err := c.Revoke(ctx, ids[i])
					return err
				})
			}},
		}
		var rates []rate
		for _, s := range steps {
			step := servers.begin()
			if err := together(connections, func(i int) error { return s.do(clients[i], ids[i]) }); err != nil {
				return nil, fmt.Errorf("%s: %w", s.name, err)
			}
			rates = append(rates, step.rate(s.name, n*s.times))
		}
		return rates, nil
	}
}

// grant returns a new lease that has keys.
func grant(ctx context.Context, c *clientv3.Client) (clientv3.LeaseID, error) {
	l, err := c.Grant(ctx, 600)
	if err != nil {
		return 0, err
	}
	var puts []clientv3.Op
	for k := range keysPerLease {
		puts = append(puts, clientv3.OpPut(fmt.Sprintf("leased/%x/%d", l.ID, k), "v", clientv3.WithLease(l.ID)))
	}
	_, err = c.Txn(ctx).Then(puts...).Commit()
	return l.ID, err
}

// each calls f with the numbers below n, several at a time.
func each(n int, f func(i int) error) error {
	errs := make([]error, atATime)
	var all sync.WaitGroup
	for w := range atATime {
		all.Go(func() {
			for i := w; i < n && errs[w] == nil; i += atATime {
				errs[w] = f(i)
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// keepAlive keeps all leases of a client alive on one stream, as the library does, some times over.
func keepAlive(ctx context.Context, c *clientv3.Client, ids []clientv3.LeaseID) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := pb.NewLeaseClient(c.ActiveConnection()).LeaseKeepAlive(ctx)
	for n := 0; err == nil && n < beats; n++ {
		err = beat(s, ids)
	}
	return err
}

// beat sends a keep-alive for each lease, and waits for the answers.
func beat(s pb.Lease_LeaseKeepAliveClient, ids []clientv3.LeaseID) error {
	sent := make(chan error, 1)
	go func() {
		for _, id := range ids {
			if err := s.Send(&pb.LeaseKeepAliveRequest{ID: int64(id)}); err != nil {
				sent <- err
				return
			}
		}
		sent <- nil
	}()
	for range ids {
		r, err := s.Recv()
		if err != nil {
			return err
		}
		if r.GetTTL() <= 0 {
			return fmt.Errorf("lease %x is gone", r.GetID())
		}
	}
	return <-sent
}

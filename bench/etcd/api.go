package etcd

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conch-lock/conch/bench/system"
)

const (
	keysPerClient   = 1000 // the number of keys that put and get cycle through
	valueBytes      = 256
	leaseTTLSeconds = 600
)

var (
	_ system.APIClient = (*mutexClient)(nil)
	_ system.Watcher   = (*mutexClient)(nil)
	_ system.Leaser    = (*mutexClient)(nil)
)

// Calls returns a put, a linearizable get, and a transaction that creates a key if the key is absent.
func (k kvClient) Calls(_ context.Context, client int) ([]system.Call, error) {
	value := string(make([]byte, valueBytes))
	keyAt := func(n int) string { return fmt.Sprintf("put/%d/%d", client, n%keysPerClient) }
	return []system.Call{
		{Name: "etcd put", Do: func(ctx context.Context, n int) error {
			_, err := k.c.Put(ctx, keyAt(n), value)
			return err
		}},
		{Name: "etcd get", Do: func(ctx context.Context, n int) error {
			_, err := k.c.Get(ctx, keyAt(n))
			return err
		}},
		{Name: "etcd transaction", Do: func(ctx context.Context, n int) error {
			key := fmt.Sprintf("txn/%d/%d", client, n)
			_, err := k.c.Txn(ctx).If(clientv3.Compare(clientv3.CreateRevision(key), "=", 0)).
				Then(clientv3.OpPut(key, "v")).Else(clientv3.OpGet(key)).Commit()
			return err
		}},
	}, nil
}

// Watch implements [system.Watcher].
func (k kvClient) Watch(ctx context.Context, key string) (func() (int, error), error) {
	responses := k.c.Watch(ctx, key, clientv3.WithCreatedNotify())
	next := func() (int, error) {
		resp, open := <-responses
		if !open {
			return 0, errors.Join(fmt.Errorf("etcd: the watch on %q ended", key), ctx.Err())
		}
		return len(resp.Events), resp.Err()
	}
	_, err := next() // the first response confirms the watch
	return next, err
}

// GrantLease implements [system.Leaser]. The keys are written in one transaction.
func (k kvClient) GrantLease(ctx context.Context, keys int) (system.LeaseID, error) {
	lease, err := k.c.Grant(ctx, leaseTTLSeconds)
	if err != nil {
		return 0, err
	}
	puts := make([]clientv3.Op, keys)
	for i := range puts {
		puts[i] = clientv3.OpPut(fmt.Sprintf("leased/%x/%d", lease.ID, i), "v", clientv3.WithLease(lease.ID))
	}
	_, err = k.c.Txn(ctx).Then(puts...).Commit()
	return system.LeaseID(lease.ID), err
}

// RenewLeases implements [system.Leaser]. As in etcd's client library, all keep-alives are sent on one stream.
func (k kvClient) RenewLeases(ctx context.Context, ids []system.LeaseID) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := pb.NewLeaseClient(k.c.ActiveConnection()).LeaseKeepAlive(ctx)
	if err != nil {
		return err
	}
	sent := make(chan error, 1)
	// Sending must overlap with receiving, or flow control blocks the stream. The goroutine ends with ctx at the latest.
	go func() {
		var err error
		for i := 0; err == nil && i < len(ids); i++ {
			err = stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(ids[i])})
		}
		sent <- err
	}()
	for range ids {
		resp, err := stream.Recv()
		if err != nil {
			return err
		}
		if resp.GetTTL() <= 0 {
			return fmt.Errorf("etcd: lease %x has expired", resp.GetID())
		}
	}
	return <-sent
}

// RevokeLease implements [system.Leaser].
func (k kvClient) RevokeLease(ctx context.Context, id system.LeaseID) error {
	_, err := k.c.Revoke(ctx, clientv3.LeaseID(id))
	return err
}

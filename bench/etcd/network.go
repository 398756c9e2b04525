package etcd

import (
	"context"

	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/conch-lock/conch/bench/system"
)

// ConnectAndLock implements [system.Networked].
func (s *System) ConnectAndLock(ctx context.Context, endpoint, lock string) (func(), error) {
	client, err := newClient([]string{endpoint})
	if err != nil {
		return nil, err
	}
	session, err := concurrency.NewSession(client, concurrency.WithContext(ctx))
	if err != nil {
		_ = client.Close()
		return nil, err
	}
	disconnect := func() {
		_ = session.Close() // The lease expires if Close fails.
		_ = client.Close()
	}
	if _, err := (&mutexClient{session: session}).Lock(ctx, lock); err != nil {
		disconnect()
		return nil, err
	}
	return disconnect, nil
}

// Programs returns etcdctl lock, if etcdctl is installed.
func (s *System) Programs() []system.Program {
	if s.etcdctl == "" {
		return nil
	}
	return []system.Program{system.LockCommand(func(endpoint, lock string) []string {
		return []string{s.etcdctl, "--endpoints", endpoint, "lock", lock}
	})}
}

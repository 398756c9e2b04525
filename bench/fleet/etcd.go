//go:build linux

package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

// etcdHealthTimeout is the default timeout of etcdctl.
const etcdHealthTimeout = 5 * time.Second

// etcdService runs etcd with TLS and otherwise default settings, so without authentication. A client connects to every node.
type etcdService struct {
	*deployment
	binary string
}

func (e *etcdService) command(node int) (string, []string) {
	var members []string
	for i, at := range e.placements {
		members = append(members, nodeName(i)+"=https://"+at.Peer)
	}
	at, cert, key := e.placements[node], e.nodeFile(node, ".pem"), e.nodeFile(node, ".key")
	return e.binary, []string{
		"--name", nodeName(node), "--data-dir", e.nodeFile(node, ""), "--initial-cluster", strings.Join(members, ","),
		"--listen-client-urls", "https://" + at.ListenClient, "--advertise-client-urls", "https://" + at.Client,
		"--listen-peer-urls", "https://" + at.ListenPeer, "--initial-advertise-peer-urls", "https://" + at.Peer,
		"--cert-file", cert, "--key-file", key, "--peer-cert-file", cert, "--peer-key-file", key, "--peer-trusted-ca-file", e.caFile(),
	}
}

func (e *etcdService) newClient(endpoints []string, options ...grpc.DialOption) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: endpoints, TLS: e.tls, DialOptions: options, Logger: zap.NewNop()})
}

// checkHealth reads a key linearizably on each node, as etcdctl endpoint health does, and returns the index of the leader.
func (e *etcdService) checkHealth(ctx context.Context) (leader int, err error) {
	ctx, cancel := context.WithTimeout(ctx, etcdHealthTimeout)
	defer cancel()
	for node, at := range e.placements {
		client, err := e.newClient([]string{at.Client})
		if err != nil {
			return 0, err
		}
		defer client.Close()
		if _, err := client.Get(ctx, "health"); err != nil {
			return 0, fmt.Errorf("%s is not healthy: %w", nodeName(node), err)
		}
		status, err := client.Status(ctx, at.Client)
		if err != nil {
			return 0, fmt.Errorf("the status of %s: %w", nodeName(node), err)
		}
		if status.Leader == status.Header.MemberId {
			leader = node
		}
	}
	return leader, nil
}

func (e *etcdService) setUp(ctx context.Context) (leader int, err error) {
	err = retry(ctx, func(ctx context.Context) (err error) {
		leader, err = e.checkHealth(ctx)
		return err
	})
	return leader, err
}

func (e *etcdService) checkStop(ctx context.Context, _ int) error {
	_, err := e.checkHealth(ctx)
	return err
}

func (e *etcdService) listSessions(ctx context.Context) (ids []uint64, err error) {
	client, err := e.newClient(e.endpoints(0))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	response, err := client.Leases(ctx)
	if err != nil {
		return nil, err
	}
	for _, lease := range response.Leases {
		ids = append(ids, uint64(lease.ID))
	}
	return ids, nil
}

func (e *etcdService) hold(ctx context.Context, endpoints []string, lock string, dial dialFunc) (<-chan struct{}, func(), error) {
	client, err := e.newClient(endpoints, grpc.WithContextDialer(dial))
	if err != nil {
		return nil, nil, err
	}
	disconnect := func() { _ = client.Close() } // The cluster is discarded.
	lease, err := client.Grant(ctx, int64(ttl.Seconds()))
	if err != nil {
		return nil, disconnect, err
	}
	session, err := concurrency.NewSession(client, concurrency.WithLease(lease.ID))
	if err != nil {
		return nil, disconnect, err
	}
	return session.Done(), disconnect, concurrency.NewMutex(session, lock).Lock(ctx)
}

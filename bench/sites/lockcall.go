package main

import (
	"context"
	"fmt"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"go.uber.org/zap"

	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

// lockCallLeaseSeconds is the TTL of the leases, which nobody renews.
const lockCallLeaseSeconds = 24 * 60 * 60

// compareLockCalls times uncontended calls of etcd's Lock service, at the leader and at a follower. The systems take turns for each
// call. With a round trip of 0, the clusters run on loopback.
func compareLockCalls(
	ctx context.Context, systems []system.Placeable, roundTrip time.Duration, dir string, count int,
) ([][]table.Sample, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(count)*stepTimeout)
	defer cancel()
	l := layout{roundTrip: roundTrip}
	clusters := make([]system.Cluster, len(systems))
	for i, s := range systems {
		cluster, err := startOnLoopbackOrSites(ctx, s, l, dir)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s.Name(), err)
		}
		defer cluster.Close()
		clusters[i] = cluster
	}
	time.Sleep(settleTime)
	samples := make([][]table.Sample, len(systems))
	for offset, role := range []string{"the leader", "a follower"} {
		callers := make([]*lockCaller, len(systems))
		for i, cluster := range clusters {
			caller, err := dialLockCaller(ctx, cluster, offset)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", systems[i].Name(), err)
			}
			defer caller.client.Close()
			callers[i] = caller
		}
		row := table.Row{Kind: latencyKind, Work: l.String(), Measure: "Lock call at " + role, Unit: "ms", Better: table.Less}
		for n := range warmUpLocks + count {
			for i, caller := range callers {
				took, err := caller.timeLock(ctx)
				if err != nil {
					return nil, fmt.Errorf("%s: %w", systems[i].Name(), err)
				}
				if n >= warmUpLocks {
					samples[i] = append(samples[i], table.Sample{Row: row, Value: toMillis(took)})
				}
			}
		}
	}
	return samples, nil
}

func startOnLoopbackOrSites(ctx context.Context, s system.Placeable, l layout, parent string) (system.Cluster, error) {
	if l.roundTrip > 0 {
		return deploy(ctx, s, l, parent)
	}
	dir, err := os.MkdirTemp(parent, s.Name()+"-")
	if err != nil {
		return nil, err
	}
	return s.Start(ctx, dir)
}

// lockCaller is a client of etcd's Lock service, with a lease.
type lockCaller struct {
	client *clientv3.Client
	lease  clientv3.LeaseID
}

// dialLockCaller connects, without a delay, to the server that is offset places after the leader.
func dialLockCaller(ctx context.Context, cluster system.Cluster, offset int) (*lockCaller, error) {
	leader, err := cluster.Leader(ctx)
	if err != nil {
		return nil, err
	}
	endpoint := cluster.Endpoints()[(leader+offset)%siteCount]
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, Logger: zap.NewNop()})
	if err != nil {
		return nil, err
	}
	lease, err := client.Grant(ctx, lockCallLeaseSeconds)
	if err != nil {
		_ = client.Close()
		return nil, err
	}
	return &lockCaller{client: client, lease: lease.ID}, nil
}

// timeLock acquires and releases a lock, and returns how long the acquire took.
func (c *lockCaller) timeLock(ctx context.Context) (time.Duration, error) {
	service := v3lockpb.NewLockClient(c.client.ActiveConnection())
	began := time.Now()
	held, err := service.Lock(ctx, &v3lockpb.LockRequest{Name: []byte("sites"), Lease: int64(c.lease)})
	took := time.Since(began)
	if err == nil {
		_, err = service.Unlock(ctx, &v3lockpb.UnlockRequest{Key: held.Key})
	}
	return took, err
}

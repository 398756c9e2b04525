package load

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"time"

	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

// The intervals and timeouts with which a failover is probed.
const (
	writeInterval   = 10 * time.Millisecond
	writeTimeout    = time.Second // the timeout of one write attempt
	failoverTimeout = time.Minute // the time after which the cluster counts as failed

	stepDownTimeout = 5 * time.Second
)

// Fault is the signal with which [FailOver] takes the leader down.
type Fault string

// The supported faults.
const (
	// Killed sends SIGKILL. The kernel closes the server's connections, so peers and clients notice the failure
	// immediately. The server is restarted afterwards.
	Killed Fault = "SIGKILL"
	// Stopped sends SIGSTOP. The connections stay open but silent, as when a machine or its network fails. The server is
	// resumed afterwards.
	Stopped Fault = "SIGSTOP"
)

// FailOver takes the leader down, and measures the time until the first acknowledgement of a write that began after the
// fault. The clients take turns to begin a write every 10 ms, so that a hung client does not hide the cluster's recovery.
func FailOver(ctx context.Context, cluster system.Cluster, clients []system.Client, fault Fault) ([]table.Sample, error) {
	var stores []system.KV
	for i, c := range clients {
		kv, ok := c.(system.KV)
		if !ok {
			return nil, system.ErrNotOffered
		}
		stores = append(stores, kv)
		// This write connects the client, and creates the key.
		if err := kv.Put(ctx, fmt.Sprintf("failover-%d", i), []byte("before")); err != nil {
			return nil, err
		}
	}
	leader, err := cluster.Leader(ctx)
	if err != nil {
		return nil, err
	}
	begin := time.Now()
	if fault == Stopped {
		err = cluster.Servers()[leader].Signal(syscall.SIGSTOP)
	} else {
		cluster.Servers()[leader].Kill()
	}
	var took time.Duration
	if err == nil {
		took, err = TimeFirstWrite(ctx, begin, stores)
	}
	err = errors.Join(err, recoverServer(ctx, cluster, leader, fault))
	if err != nil {
		return nil, err
	}
	return []table.Sample{{
		Row: table.Row{
			Kind:    "failover",
			Work:    string(fault) + " of the leader",
			Measure: "to the first write acknowledged",
			Unit:    "ms",
			Better:  table.Less,
		},
		Value: toMillis(took),
	}}, nil
}

// recoverServer restarts or resumes the server after a fault.
func recoverServer(ctx context.Context, cluster system.Cluster, server int, fault Fault) error {
	if fault != Stopped {
		return cluster.Restart(ctx, server)
	}
	if err := cluster.Servers()[server].Signal(syscall.SIGCONT); err != nil {
		return err
	}
	// The resumed server may still consider itself the leader. The wait for the server to step down has a timeout, because
	// the server may legitimately be elected again.
	ctx, cancel := context.WithTimeout(ctx, stepDownTimeout)
	defer cancel()
	_ = system.Until(ctx, func(ctx context.Context) error {
		leader, err := cluster.Leader(ctx)
		if err == nil && leader == server {
			err = fmt.Errorf("server %d still leads", server)
		}
		return err
	})
	return nil
}

// TimeFirstWrite returns how long after begin a write was first acknowledged. The stores take turns to begin a write every 10 ms.
func TimeFirstWrite(ctx context.Context, begin time.Time, stores []system.KV) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, failoverTimeout)
	defer cancel()
	var tries sync.WaitGroup
	defer tries.Wait()
	defer cancel()             // This runs before the wait for the goroutines.
	room := make(chan int, 64) // limits the attempts in flight, to 64/len(stores) for each client
	for i := range cap(room) {
		room <- i % len(stores)
	}
	served, last := make(chan time.Duration, 1), make(chan error, 1)
	next := time.NewTicker(writeInterval)
	defer next.Stop()
	for {
		select {
		case took := <-served:
			return took, nil
		case <-ctx.Done():
			select {
			case err := <-last:
				return 0, errors.Join(ctx.Err(), err)
			default:
				return 0, ctx.Err()
			}
		case <-next.C:
		}
		var i int
		select {
		case i = <-room:
		default:
			continue
		}
		tries.Go(func() {
			try, cancel := context.WithTimeout(ctx, writeTimeout)
			defer cancel()
			err := stores[i].Put(try, fmt.Sprintf("failover-%d", i), []byte("after"))
			if took := time.Since(begin); err == nil {
				select {
				case served <- took:
				default:
				}
			} else {
				select {
				case last <- err:
				default:
				}
			}
			room <- i
		})
	}
}

package load

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

// Reconnect kills the Raft leader, and has every client of the fleet request its own lock at once. It measures the time from the
// kill until the last client has its lock. Lost sessions and new connections are counted for one more TTL, because clients keep
// moving to the new leader after they have their locks. The killed server is not restarted.
func Reconnect(ctx context.Context, cluster system.Cluster, fleet *system.Fleet, ttl time.Duration) ([]table.Sample, error) {
	sessions, err := clientsAs[system.SessionOwner](fleet.Clients)
	if err != nil || fleet.Connections == nil {
		return nil, system.ErrNotOffered
	}
	if err := sleepOrFail(ctx, ttl/3, nil); err != nil { // Every session has been renewed, and the load of opening is over.
		return nil, err
	}
	leader, err := cluster.Leader(ctx)
	if err != nil {
		return nil, err
	}
	before, killed := fleet.Connections(), time.Now()
	cluster.Servers()[leader].Kill()
	times, err := lockAll(ctx, fleet.Clients, sessions, killed)
	if err != nil {
		return nil, err
	}
	untilLocked := fleet.Connections() - before
	if err := sleepOrFail(ctx, ttl, nil); err != nil {
		return nil, err
	}
	lost := 0
	for _, s := range sessions {
		if s.SessionLost() {
			lost++
		}
	}
	work := fmt.Sprintf("SIGKILL of the leader, %s, TTL %v", formatCount(len(sessions), "separate client"), ttl)
	sample := func(measure, unit string, value float64) table.Sample {
		return table.Sample{
			Row:   table.Row{Kind: "reconnect", Work: work, Measure: measure, Unit: unit, Better: table.Less, EachRound: true},
			Value: value,
		}
	}
	return []table.Sample{
		sample("until the last client has its lock", "ms", table.Quantile(times, 1)),
		sample("until half of the clients have their locks", "ms", table.Quantile(times, 0.5)),
		sample("sessions lost", "", float64(lost)),
		sample("connections made until the last lock", "", float64(untilLocked)),
		sample("connections made until one TTL later", "", float64(fleet.Connections()-before)),
	}, nil
}

// lockAll has all clients acquire their own locks at once, and returns the sorted times since begin. For a client that loses its
// session, the time of the error counts. Any other error fails the workload.
func lockAll(ctx context.Context, clients []system.Client, sessions []system.SessionOwner, begin time.Time) ([]time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, failoverTimeout)
	defer cancel()
	times := make([]time.Duration, len(clients))
	err := system.Parallel(ctx, len(clients), len(clients), func(ctx context.Context, i int) error {
		_, err := clients[i].Lock(ctx, fmt.Sprintf("reconnect-%d", i))
		times[i] = time.Since(begin)
		if err != nil && !sessions[i].SessionLost() {
			return fmt.Errorf("client %d: %w", i, err)
		}
		return nil
	})
	slices.Sort(times)
	return times, err
}

package load

import (
	"context"
	"fmt"
	"time"

	"github.com/conch-lock/conch/bench/process"
	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

const (
	watchedChanges   = 20 // how often the watched key changes
	keysPerLease     = 10
	renewalsPerLease = 10
	leaseConcurrency = 16 // grants or revocations in flight per client
)

// APICalls measures each call that the clients offer through [system.APIClient], with all clients repeating the call.
func APICalls(ctx context.Context, t Timing, cluster system.Cluster, clients []system.Client) ([]table.Sample, error) {
	callers, err := clientsAs[system.APIClient](clients)
	if err != nil {
		return nil, err
	}
	calls := make([][]system.Call, len(callers))
	for i, caller := range callers {
		calls[i], err = caller.Calls(ctx, i)
		if err != nil {
			return nil, err
		}
	}
	var samples []table.Sample
	for kind, call := range calls[0] {
		made := make([]int, len(clients))
		w, err := runSteadyLoad(ctx, t, cluster, len(clients), func(ctx context.Context, i int, t *clientStats) error {
			if err := calls[i][kind].Do(ctx, made[i]); err != nil {
				return err
			}
			made[i]++
			t.countOperation()
			return nil
		})
		if err != nil {
			return samples, fmt.Errorf("%s: %w", call.Name, err)
		}
		samples = append(samples, w.throughputSamples("api", "API calls, "+formatCount(len(clients), "client"), call.Name)...)
	}
	return samples, nil
}

// Watches opens n watches on one key, spread over the clients. Watches then changes the key, and waits until every watch
// has received every change.
func Watches(ctx context.Context, cluster system.Cluster, clients []system.Client, n int) ([]table.Sample, error) {
	const key = "watched"
	watchers, err := clientsAs[system.Watcher](clients)
	if err != nil {
		return nil, err
	}
	watchCtx, cancel := context.WithCancel(ctx) // The watches outlive their opening phase.
	defer cancel()
	watches := make([][]func() (int, error), len(clients))
	open := func(_ context.Context, i int) error {
		for range itemsForClient(n, len(clients), i) {
			next, err := watchers[i].Watch(watchCtx, key)
			if err != nil {
				return err
			}
			watches[i] = append(watches[i], next)
		}
		return nil
	}
	deliver := func(ctx context.Context, i int) error {
		defer context.AfterFunc(ctx, cancel)() // if another client fails, stop waiting for events
		for change := 0; i == 0 && change < watchedChanges; change++ {
			if err := watchers[0].Put(ctx, key, fmt.Append(nil, change)); err != nil {
				return err
			}
		}
		for _, next := range watches[i] {
			for seen := 0; seen < watchedChanges; {
				events, err := next()
				if err != nil {
					return fmt.Errorf("after %d of %d changes: %w", seen, watchedChanges, err)
				}
				seen += events
			}
		}
		return nil
	}
	return runPhases(ctx, cluster, len(clients), "watches", table.Whole(n)+" watches on one key", []phase{
		{"watches opened", n, open},
		{"events delivered", n * watchedChanges, deliver},
	})
}

// Leases grants n leases with keys, spread over the clients. The leases are then renewed several times, and revoked.
func Leases(ctx context.Context, cluster system.Cluster, clients []system.Client, n int) ([]table.Sample, error) {
	leasers, err := clientsAs[system.Leaser](clients)
	if err != nil {
		return nil, err
	}
	ids := make([][]system.LeaseID, len(clients))
	grant := func(ctx context.Context, i int) error {
		ids[i] = make([]system.LeaseID, itemsForClient(n, len(clients), i))
		return system.Parallel(ctx, len(ids[i]), leaseConcurrency, func(ctx context.Context, lease int) (err error) {
			ids[i][lease], err = leasers[i].GrantLease(ctx, keysPerLease)
			return err
		})
	}
	renew := func(ctx context.Context, i int) error {
		for range renewalsPerLease {
			if err := leasers[i].RenewLeases(ctx, ids[i]); err != nil {
				return err
			}
		}
		return nil
	}
	revoke := func(ctx context.Context, i int) error {
		return system.Parallel(ctx, len(ids[i]), leaseConcurrency, func(ctx context.Context, lease int) error {
			return leasers[i].RevokeLease(ctx, ids[i][lease])
		})
	}
	return runPhases(ctx, cluster, len(clients), "leases",
		fmt.Sprintf("%s with %d keys each", formatCount(n, "lease"), keysPerLease), []phase{
			{"leases granted", n, grant},
			{"keep-alives", n * renewalsPerLease, renew},
			{"leases revoked", n, revoke},
		})
}

// phase is a fixed amount of work that all clients do together.
type phase struct {
	name       string
	operations int // the total of all clients
	run        func(ctx context.Context, client int) error
}

// runPhases runs the phases in order, and measures each phase from its start until the last client finishes.
func runPhases(ctx context.Context, cluster system.Cluster, clients int, kind, work string, phases []phase) ([]table.Sample, error) {
	var samples []table.Sample
	for _, p := range phases {
		before, err := readUsage(cluster)
		if err != nil {
			return samples, err
		}
		start := time.Now()
		if err := system.Parallel(ctx, clients, clients, p.run); err != nil {
			return samples, fmt.Errorf("%s: %w", p.name, err)
		}
		w := window{length: time.Since(start), operations: p.operations}
		after, err := readUsage(cluster)
		if err != nil {
			return samples, err
		}
		w.servers = process.Total(after.since(before).servers)
		samples = append(samples, w.throughputSamples(kind, work, p.name)...)
	}
	return samples, nil
}

// itemsForClient returns how many of n items the given client gets, if the items are spread evenly over the clients.
func itemsForClient(n, clients, client int) int { return (n + client) / clients }

// clientsAs converts all clients to an optional interface. It returns [system.ErrNotOffered] if a client lacks the interface.
func clientsAs[T any](clients []system.Client) ([]T, error) {
	converted := make([]T, len(clients))
	for i, c := range clients {
		var ok bool
		converted[i], ok = c.(T)
		if !ok {
			return nil, system.ErrNotOffered
		}
	}
	return converted, nil
}

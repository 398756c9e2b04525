package main

import (
	"context"
	"slices"
	"time"

	"github.com/conch-lock/conch/bench/load"
	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

const (
	runIn           = "run-in" // the workload that is not counted
	runInClients    = 64
	affinityClients = 16
	failOverClients = 3  // for each server
	bulkClients     = 16 // the connections that share the watches or the leases
	scaleTTL        = time.Minute
)

// column is a recipe of a system that runs.
type column struct {
	c       *comparison
	sys     system.System
	cluster system.Cluster
	recipe  int
}

// work is a workload for clients.
type work func(ctx context.Context, clients []system.Client) ([]table.Sample, error)

// dial connects clients of the recipe, with the leader as their first endpoint.
func (k column) dial(ctx context.Context, clients int, ttl time.Duration) (*system.Fleet, error) {
	endpoints, err := system.LeaderFirst(ctx, k.cluster)
	if err != nil {
		return nil, err
	}
	return k.sys.Dial(ctx, endpoints, k.recipe, clients, ttl)
}

// with runs a workload with clients of the recipe.
func (k column) with(ctx context.Context, kind string, clients int, do work) {
	k.c.workload(ctx, kind, k.sys.Recipes()[k.recipe].Name, func(ctx context.Context) ([]table.Sample, error) {
		fleet, err := k.dial(ctx, clients, 0)
		if err != nil {
			return nil, err
		}
		defer fleet.Close()
		return do(ctx, fleet.Clients)
	})
}

// runIn takes and releases locks until the servers get no faster by it, which
// does not count: some compile their code as it runs.
func (k column) runIn(ctx context.Context, most time.Duration) {
	if !k.sys.Recipes()[k.recipe].Runs(runIn) {
		return
	}
	k.with(ctx, runIn, runInClients, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
		took, err := load.RunIn(ctx, min(k.c.runInWindow, most), most, k.cluster, clients)
		if err == nil {
			k.c.say("%s: run in for %v", k.sys.Recipes()[k.recipe].Name, took.Round(time.Second))
		}
		return nil, err
	})
}

// step is a workload of steady load with its number of clients.
type step struct {
	kind    string
	clients int
	do      work
}

// steady are the workloads that run again and again on one cluster with the same result.
func (k column) steady() (steps []step) {
	c := k.c
	for _, n := range c.cycleClients {
		steps = append(steps, step{"cycles", n, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
			return load.Cycles(ctx, c.timing, k.cluster, clients)
		}})
	}
	for _, n := range c.cycleClients {
		steps = append(steps, step{"background", n, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
			return load.Background(ctx, c.timing, k.cluster, clients)
		}})
	}
	for _, n := range c.kvClients {
		steps = append(steps, step{"kv", n, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
			return load.KV(ctx, c.timing, k.cluster, clients)
		}})
	}
	if k.sys.Recipes()[k.recipe].Queue {
		for _, n := range c.waiters {
			steps = append(steps, step{"handover", n + 1, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
				return load.HandOver(ctx, c.timing, k.cluster, clients)
			}})
		}
		for _, n := range c.kvClients {
			steps = append(steps, step{"contention", n, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
				return load.Contention(ctx, c.timing, k.cluster, clients)
			}})
		}
		for _, n := range []int{1, affinityClients} {
			steps = append(steps, step{"affinity", n, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
				return load.Affinity(ctx, c.timing, k.cluster, clients)
			}})
		}
		steps = append(steps, step{"affinity", 2, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
			return load.Resting(ctx, c.timing, k.cluster, clients)
		}})
	}
	return append(steps, step{"observers", c.observers + 2, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
		return load.Observers(ctx, c.timing, clients)
	}})
}

// run runs what a cluster can be measured with in one life.
func (k column) run(ctx context.Context) {
	c, r := k.c, k.sys.Recipes()[k.recipe]
	c.alternate(ctx, k)
	if k.recipe != 0 { // what follows is a property of the servers
		return
	}
	if ttl := k.sys.ShortestTTL(); r.Queue && ttl > 0 {
		k.with(ctx, "crash", 1, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
			return trials(c.trials, func() ([]table.Sample, error) {
				return load.Crash(ctx, holderOf(c.self, k.sys, k.cluster, k.recipe), clients[0], "crash", ttl)
			})
		})
	}
	for _, fault := range []load.Fault{load.Killed, load.Stopped} {
		c.workload(ctx, "failover", r.Name, func(ctx context.Context) ([]table.Sample, error) {
			return trials(c.trials, func() ([]table.Sample, error) { return k.failOver(ctx, fault) })
		})
	}
}

// measureAPI runs the workloads that are specific to etcd's or ZooKeeper's API. They get their own cluster, because they
// leave many keys and a long history behind.
func (k column) measureAPI(ctx context.Context) {
	c := k.c
	k.runIn(ctx, c.runInMost)
	for _, n := range c.kvClients {
		k.with(ctx, "api", n, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
			return load.APICalls(ctx, c.timing, k.cluster, clients)
		})
	}
	k.with(ctx, "watches", bulkClients, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
		return load.Watches(ctx, k.cluster, clients, c.sessions)
	})
	k.with(ctx, "leases", bulkClients, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
		return load.Leases(ctx, k.cluster, clients, c.sessions)
	})
}

// scale fills a cluster of its own.
func (k column) scale(ctx context.Context) {
	c, r := k.c, k.sys.Recipes()[k.recipe]
	c.workload(ctx, "scale", r.Name, func(ctx context.Context) ([]table.Sample, error) {
		fleet, err := k.dial(ctx, c.holders, scaleTTL)
		if err != nil {
			return nil, err
		}
		defer fleet.Close()
		return load.Scale(ctx, c.timing, k.cluster, fleet.Clients, c.held)
	})
}

// crowd does large things in a cluster of its own.
func (k column) crowd(ctx context.Context) {
	c := k.c
	apart := slices.IndexFunc(k.sys.Recipes(), func(r system.Recipe) bool { return !r.Many })
	dial := func(recipe int) func(context.Context, int) (*system.Fleet, error) {
		return func(ctx context.Context, clients int) (*system.Fleet, error) {
			return column{c, k.sys, k.cluster, recipe}.dial(ctx, clients, scaleTTL)
		}
	}
	c.workload(ctx, "crowd", k.sys.Recipes()[k.recipe].Name, func(ctx context.Context) ([]table.Sample, error) {
		waits, stop, err := onlookerOf(ctx, c.self, k.sys, k.cluster, k.recipe)
		if err != nil {
			return nil, err
		}
		defer stop()
		x := load.Crowd{Cluster: k.cluster, Locks: c.held, Rest: c.crowdRest, Dial: dial(k.recipe), DialEach: dial(apart), Waits: waits}
		return x.Run(ctx, c.timing)
	})
}

// reconnect kills the leader of a fresh cluster under many separate clients.
func (k column) reconnect(ctx context.Context) {
	c := k.c
	c.workload(ctx, "reconnect", k.sys.Recipes()[k.recipe].Name, func(ctx context.Context) ([]table.Sample, error) {
		fleet, err := k.dial(ctx, c.reconnectClients, c.sessionTTL)
		if err != nil {
			return nil, err
		}
		defer fleet.Close()
		return load.Reconnect(ctx, k.cluster, fleet, c.sessionTTL)
	})
}

// failOver has clients that each know one server: one that knows all may end up
// with the server that is stopped, and wait for it for a minute.
func (k column) failOver(ctx context.Context, fault load.Fault) ([]table.Sample, error) {
	if _, err := k.cluster.Leader(ctx); err != nil { // nothing can fail over
		return nil, err
	}
	var clients []system.Client
	for _, endpoint := range k.cluster.Endpoints() {
		fleet, err := k.sys.Dial(ctx, []string{endpoint}, k.recipe, failOverClients, 0)
		if err != nil {
			return nil, err
		}
		defer fleet.Close()
		clients = append(clients, fleet.Clients...)
	}
	return load.FailOver(ctx, k.cluster, clients, fault)
}

// trials repeats what gives a single value a time, and returns the medians.
func trials(n int, do func() ([]table.Sample, error)) ([]table.Sample, error) {
	var first []table.Sample
	values := make(map[table.Row][]float64)
	for i := range n {
		samples, err := do()
		if err != nil {
			return nil, err
		}
		if i == 0 {
			first = samples
		}
		for _, s := range samples {
			values[s.Row] = append(values[s.Row], s.Value)
		}
	}
	for i, s := range first {
		slices.Sort(values[s.Row])
		first[i].Value = values[s.Row][n/2]
	}
	return first, nil
}

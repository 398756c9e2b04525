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
	warmUpKind      = "run-in" // the warm-up workload, which is not measured
	warmUpClients   = 64
	affinityClients = 16
	failOverClients = 3  // the number of clients for each server
	bulkClients     = 16 // the number of connections that share the watches or the leases
	scaleTTL        = time.Minute
)

// recipeRun runs workloads with one recipe of a system against a started cluster. The results fill one column of the
// table.
type recipeRun struct {
	c       *comparison
	sys     system.System
	cluster system.Cluster
	recipe  int
}

// workloadFunc runs a workload with connected clients, and returns the measurements.
type workloadFunc func(ctx context.Context, clients []system.Client) ([]table.Sample, error)

// dialClients connects clients of the recipe, with the leader as their first endpoint.
func (run recipeRun) dialClients(ctx context.Context, clients int, ttl time.Duration) (*system.Fleet, error) {
	endpoints, err := system.LeaderFirst(ctx, run.cluster)
	if err != nil {
		return nil, err
	}
	return run.sys.Dial(ctx, endpoints, run.recipe, clients, ttl)
}

// runWithClients connects clients of the recipe, and runs a workload with the clients.
func (run recipeRun) runWithClients(ctx context.Context, kind string, clients int, do workloadFunc) {
	run.c.runWorkload(ctx, kind, run.sys.Recipes()[run.recipe].Name, func(ctx context.Context) ([]table.Sample, error) {
		fleet, err := run.dialClients(ctx, clients, 0)
		if err != nil {
			return nil, err
		}
		defer fleet.Close()
		return do(ctx, fleet.Clients)
	})
}

// warmUp acquires and releases locks until the servers stop getting faster, because a JVM compiles code at run time.
// The warm-up is not measured.
func (run recipeRun) warmUp(ctx context.Context, most time.Duration) {
	if !run.sys.Recipes()[run.recipe].Runs(warmUpKind) {
		return
	}
	run.runWithClients(ctx, warmUpKind, warmUpClients, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
		took, err := load.RunIn(ctx, min(run.c.warmUpWindow, most), most, run.cluster, clients)
		if err == nil {
			run.c.logProgress("%s: run in for %v", run.sys.Recipes()[run.recipe].Name, took.Round(time.Second))
		}
		return nil, err
	})
}

// steadyWorkload is a steady-load workload with its number of clients.
type steadyWorkload struct {
	kind    string
	clients int
	do      workloadFunc
}

// steadyWorkloads returns the workloads that can be repeated on the same cluster with the same result.
func (run recipeRun) steadyWorkloads() (steps []steadyWorkload) {
	c := run.c
	for _, n := range c.cycleClients {
		steps = append(steps, steadyWorkload{"cycles", n, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
			return load.Cycles(ctx, c.timing, run.cluster, clients)
		}})
	}
	for _, n := range c.cycleClients {
		steps = append(steps, steadyWorkload{"background", n, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
			return load.Background(ctx, c.timing, run.cluster, clients)
		}})
	}
	for _, n := range c.kvClients {
		steps = append(steps, steadyWorkload{"kv", n, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
			return load.KV(ctx, c.timing, run.cluster, clients)
		}})
	}
	if run.sys.Recipes()[run.recipe].Queue {
		for _, n := range c.waiters {
			steps = append(steps, steadyWorkload{"handover", n + 1,
				func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
					return load.HandOver(ctx, c.timing, run.cluster, clients)
				}})
		}
		for _, n := range c.kvClients {
			steps = append(steps, steadyWorkload{
				"contention", n, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
					return load.Contention(ctx, c.timing, run.cluster, clients)
				},
			})
		}
		for _, n := range []int{1, affinityClients} {
			steps = append(steps, steadyWorkload{"affinity", n, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
				return load.Affinity(ctx, c.timing, run.cluster, clients)
			}})
		}
		steps = append(steps, steadyWorkload{"affinity", 2, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
			return load.Resting(ctx, c.timing, run.cluster, clients)
		}})
	}
	return append(steps, steadyWorkload{"observers", c.observers + 2,
		func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
			return load.Observers(ctx, c.timing, clients)
		}})
}

// runSharedClusterWorkloads runs all workloads that do not need a fresh cluster.
func (run recipeRun) runSharedClusterWorkloads(ctx context.Context) {
	c, r := run.c, run.sys.Recipes()[run.recipe]
	c.runSteadyWorkloads(ctx, run)
	if run.recipe != 0 { // The remaining workloads measure the servers, not the recipe.
		return
	}
	if ttl := run.sys.ShortestTTL(); r.Queue && ttl > 0 {
		run.runWithClients(ctx, "crash", 1, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
			return runTrials(c.trials, func() ([]table.Sample, error) {
				return load.Crash(ctx, newHolderStarter(c.executable, run.sys, run.cluster, run.recipe), clients[0].Lock, "crash", ttl)
			})
		})
	}
	for _, fault := range []load.Fault{load.Killed, load.Stopped} {
		c.runWorkload(ctx, "failover", r.Name, func(ctx context.Context) ([]table.Sample, error) {
			return runTrials(c.trials, func() ([]table.Sample, error) { return run.measureFailover(ctx, fault) })
		})
	}
}

// measureAPI runs the workloads that are specific to etcd's or ZooKeeper's API. These workloads need a separate cluster,
// because they leave many keys and a long history behind.
func (run recipeRun) measureAPI(ctx context.Context) {
	c := run.c
	run.warmUp(ctx, c.maxWarmUp)
	for _, n := range c.kvClients {
		run.runWithClients(ctx, "api", n, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
			return load.APICalls(ctx, c.timing, run.cluster, clients)
		})
	}
	run.runWithClients(ctx, "watches", bulkClients, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
		return load.Watches(ctx, run.cluster, clients, c.sessions)
	})
	run.runWithClients(ctx, "leases", bulkClients, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
		return load.Leases(ctx, run.cluster, clients, c.sessions)
	})
}

// measureScale fills a fresh cluster with held locks, and measures the effect on memory, latency and restart time.
func (run recipeRun) measureScale(ctx context.Context) {
	c, r := run.c, run.sys.Recipes()[run.recipe]
	c.runWorkload(ctx, "scale", r.Name, func(ctx context.Context) ([]table.Sample, error) {
		fleet, err := run.dialClients(ctx, c.holders, scaleTTL)
		if err != nil {
			return nil, err
		}
		defer fleet.Close()
		return load.Scale(ctx, c.timing, run.cluster, fleet.Clients, c.held)
	})
}

// measureBulkOperations measures how much large operations delay other clients. The workload needs a fresh cluster.
func (run recipeRun) measureBulkOperations(ctx context.Context) {
	c := run.c
	apart := slices.IndexFunc(run.sys.Recipes(), func(r system.Recipe) bool { return !r.Many })
	dial := func(recipe int) func(context.Context, int) (*system.Fleet, error) {
		return func(ctx context.Context, clients int) (*system.Fleet, error) {
			return recipeRun{c, run.sys, run.cluster, recipe}.dialClients(ctx, clients, scaleTTL)
		}
	}
	c.runWorkload(ctx, "crowd", run.sys.Recipes()[run.recipe].Name, func(ctx context.Context) ([]table.Sample, error) {
		waits, stop, err := startLatencyProbe(ctx, c.executable, run.sys, run.cluster, run.recipe)
		if err != nil {
			return nil, err
		}
		defer stop()
		x := load.Crowd{Cluster: run.cluster, Locks: c.held, Rest: c.bulkPause, Dial: dial(run.recipe), DialEach: dial(apart), Waits: waits}
		return x.Run(ctx, c.timing)
	})
}

// measureReconnect kills the leader of a fresh cluster that has many separately connected clients.
func (run recipeRun) measureReconnect(ctx context.Context) {
	c := run.c
	c.runWorkload(ctx, "reconnect", run.sys.Recipes()[run.recipe].Name, func(ctx context.Context) ([]table.Sample, error) {
		fleet, err := run.dialClients(ctx, c.reconnectClients, c.sessionTTL)
		if err != nil {
			return nil, err
		}
		defer fleet.Close()
		return load.Reconnect(ctx, run.cluster, fleet, c.sessionTTL)
	})
}

// measureFailover measures a leader failover with clients that each know a single server. A client that knows all servers
// may connect to the stopped server, and then wait for a minute.
func (run recipeRun) measureFailover(ctx context.Context, fault load.Fault) ([]table.Sample, error) {
	if _, err := run.cluster.Leader(ctx); err != nil { // A system without a leader has no failover.
		return nil, err
	}
	var clients []system.Client
	for _, endpoint := range run.cluster.Endpoints() {
		fleet, err := run.sys.Dial(ctx, []string{endpoint}, run.recipe, failOverClients, 0)
		if err != nil {
			return nil, err
		}
		defer fleet.Close()
		clients = append(clients, fleet.Clients...)
	}
	return load.FailOver(ctx, run.cluster, clients, fault)
}

// runTrials repeats a workload that yields a single value per run, and returns the medians.
func runTrials(n int, do func() ([]table.Sample, error)) ([]table.Sample, error) {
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

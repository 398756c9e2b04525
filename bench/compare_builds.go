package main

import (
	"context"
	"slices"
	"time"

	"github.com/conch-lock/conch/bench/conch"
	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

// builds are the systems of a comparison of two builds of Conch.
var builds = []string{(&conch.System{}).Name(), conch.Other}

// comparesBuilds reports whether the systems begin with two builds.
func (o *options) comparesBuilds() bool {
	return len(o.systems) >= len(builds) && slices.Equal(o.systems[:len(builds)], builds)
}

// inTurn runs the workloads of steady load on two builds, in short windows that alternate between the builds: two builds differ
// by less than a shared machine does within a minute. Each round has new clusters, because two of the same build can differ
// by a quarter for as long as they run, and ends with the further systems and the floor. It takes these workloads off the list,
// and leaves at most longRounds for the others.
func (c *comparison) inTurn(ctx context.Context, systems []system.System) {
	steady := func(kind string) bool {
		return slices.Contains([]string{"cycles", "background", "handover", "contention", "affinity", "observers", "kv"}, kind)
	}
	if !slices.ContainsFunc(c.work, steady) {
		return
	}
	for c.round = 1; c.round <= c.rounds && ctx.Err() == nil; c.round++ {
		c.begin()
		first, second := systems[0], systems[1]
		if c.round%2 == 0 {
			first, second = second, first
		}
		c.at(ctx, first, func(one system.Cluster) {
			c.at(ctx, second, func(other system.Cluster) {
				for i := range min(len(first.Recipes()), len(second.Recipes())) {
					pair := []column{{c, first, one, i}, {c, second, other, i}}
					if i == 0 {
						pair[0].runIn(ctx, c.runInWindow/2)
						pair[1].runIn(ctx, c.runInWindow/2)
					}
					c.alternate(ctx, pair...)
				}
			})
		})
		for _, sys := range systems[len(builds):] {
			c.at(ctx, sys, func(cluster system.Cluster) {
				column{c, sys, cluster, 0}.runIn(ctx, c.runInMost)
				for i := range sys.Recipes() {
					c.alternate(ctx, column{c, sys, cluster, i})
				}
			})
		}
		c.floor(ctx)
	}
	c.work = slices.DeleteFunc(slices.Clone(c.work), func(kind string) bool { return steady(kind) || kind == "floor" })
	c.rounds = min(c.rounds, c.longRounds)
}

// alternate runs each steady-load workload on all columns in turn.
func (c *comparison) alternate(ctx context.Context, columns ...column) {
	recipe := columns[0].sys.Recipes()[columns[0].recipe]
	for n, s := range columns[0].steady() {
		if c.does(s.kind) && recipe.Runs(s.kind) && ctx.Err() == nil {
			c.runWindows(ctx, columns, n)
		}
	}
}

// runWindows connects the clients of the nth steady-load workload to all columns, and then measures one window on each column in
// turn. The order is reversed after every window. A failure ends the workload.
func (c *comparison) runWindows(ctx context.Context, columns []column, n int) {
	ctx, cancel := context.WithTimeout(ctx, workloadTimeout+time.Duration(2*c.windows*len(columns))*(c.timing.Warmup+c.timing.Length))
	defer cancel()
	var turns []func()
	for _, k := range columns {
		s, name := k.steady()[n], k.sys.Recipes()[k.recipe].Name
		fleet, err := k.dial(ctx, s.clients, 0)
		if err != nil {
			c.failed(name, s.kind, err)
			return
		}
		defer fleet.Close()
		turns = append(turns, func() {
			c.workload(ctx, s.kind, name, func(ctx context.Context) ([]table.Sample, error) { return s.do(ctx, fleet.Clients) })
		})
	}
	defer c.set.Window(0)
	for window, failures := 0, c.failures; window < c.windows && c.failures == failures; window++ {
		c.set.Window(window)
		for _, turn := range turns {
			turn()
		}
		slices.Reverse(turns)
	}
}

package main

import (
	"context"
	"slices"

	"github.com/conch-lock/conch/bench/conch"
	"github.com/conch-lock/conch/bench/system"
)

// builds are the systems of a comparison of two builds of Conch.
var builds = []string{(&conch.System{}).Name(), conch.Other}

// inTurn runs the workloads of steady load on two builds, each workload on the one right after the other: two builds differ
// by less than a shared machine does within a minute. Each round has new clusters, because two of the same build can differ
// by a quarter for as long as they run, and ends with the floor. It takes these workloads off the list, and leaves at most
// longRounds for the others.
func (c *comparison) inTurn(ctx context.Context, both []system.System) {
	steady := func(kind string) bool {
		return slices.Contains([]string{"cycles", "background", "handover", "affinity", "observers", "kv"}, kind)
	}
	if !slices.ContainsFunc(c.work, steady) {
		return
	}
	for c.round = 1; c.round <= c.rounds && ctx.Err() == nil; c.round++ {
		c.begin()
		first, second := both[0], both[1]
		if c.round%2 == 0 {
			first, second = second, first
		}
		c.at(ctx, first, func(one system.Cluster) {
			c.at(ctx, second, func(other system.Cluster) {
				for i := range first.Recipes() {
					pair := []column{{c, first, one, i}, {c, second, other, i}}
					if i == 0 {
						pair[0].runIn(ctx, c.runInWindow/2)
						pair[1].runIn(ctx, c.runInWindow/2)
					}
					c.pair(ctx, pair)
				}
			})
		})
		c.floor(ctx)
	}
	c.work = slices.DeleteFunc(slices.Clone(c.work), func(kind string) bool { return steady(kind) || kind == "floor" })
	c.rounds = min(c.rounds, or(c.longRounds, c.rounds))
}

// pair runs the workloads of steady load on two columns in turn.
func (c *comparison) pair(ctx context.Context, pair []column) {
	steps := [][]step{pair[0].steady(), pair[1].steady()}
	for n := range steps[0] {
		for i, k := range pair {
			k.with(ctx, steps[i][n].kind, steps[i][n].clients, steps[i][n].do)
		}
	}
}

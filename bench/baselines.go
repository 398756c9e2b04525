package main

import (
	"context"

	"github.com/conch-lock/conch/bench/floor"
	"github.com/conch-lock/conch/bench/load"
	"github.com/conch-lock/conch/bench/system"
	"github.com/conch-lock/conch/bench/table"
)

// The column headings of the machine's baselines.
const (
	quorumCommitColumn = "Bare quorum commit"
	echoColumn         = "Bare echo"
)

// measureBaselines measures the disk, the loopback network, the bare quorum commit and the bare echo.
func (c *comparison) measureBaselines(ctx context.Context) {
	if !c.isSelected("floor") {
		return
	}
	c.header.Recipes[quorumCommitColumn] = "no system, but its lower bound: two commits of 256 bytes for a cycle, three processes, a connection each, no state machine; one commit by one client for a hand-over, and after the same rest for a new leader"
	c.header.Recipes[echoColumn] = "the connections alone: two requests of 256 bytes for a cycle, which one process answers at once, a connection each"
	c.runWorkload(ctx, "floor", quorumCommitColumn, func(context.Context) ([]table.Sample, error) { return c.measureDiskAndLoopback() })
	q := &floor.Quorum{Node: []string{c.executable, roleFloor}}
	cycles := func(column string, cluster system.Cluster) {
		for _, n := range c.cycleClients {
			c.runBaselineWorkload(ctx, column, q, cluster, n, func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
				return load.Cycles(ctx, c.timing, cluster, clients)
			})
		}
	}
	c.withCluster(ctx, quorumCommitColumn, q.Start, func(cluster system.Cluster) {
		cycles(quorumCommitColumn, cluster)
		if c.isSelected("handover") {
			c.runBaselineWorkload(ctx, quorumCommitColumn, q, cluster, 1,
				func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
					return load.Queued(ctx, c.timing, cluster, clients[0], c.waiters...)
				})
		}
		if c.isSelected("observers") {
			c.runBaselineWorkload(ctx, quorumCommitColumn, q, cluster, 1,
				func(ctx context.Context, clients []system.Client) ([]table.Sample, error) {
					return load.Rested(ctx, c.timing, clients[0], c.observers)
				})
		}
	})
	c.withCluster(ctx, echoColumn, q.StartEcho, func(cluster system.Cluster) { cycles(echoColumn, cluster) })
}

// measureDiskAndLoopback measures the latency of an fdatasync and of a loopback round trip.
func (c *comparison) measureDiskAndLoopback() ([]table.Sample, error) {
	synced, err := floor.Fdatasync(c.dir, c.timing.Length)
	if err != nil {
		return nil, err
	}
	tripped, err := floor.Loopback(c.timing.Length)
	if err != nil {
		return nil, err
	}
	row := func(work, measure string) table.Row {
		return table.Row{Kind: "floor", Work: work, Measure: measure, Unit: "ms", Better: table.Less}
	}
	disk, net := "256 bytes and fdatasync", "64 bytes over loopback and back"
	return []table.Sample{
		{Row: row(disk, "median"), Value: table.Quantile(synced, 0.5)},
		{Row: row(disk, "99 %"), Value: table.Quantile(synced, 0.99)},
		{Row: row(net, "median"), Value: table.Quantile(tripped, 0.5)},
		{Row: row(net, "99 %"), Value: table.Quantile(tripped, 0.99)},
	}, nil
}

// runBaselineWorkload runs a workload with clients of the bare quorum commit or the bare echo.
func (c *comparison) runBaselineWorkload(
	ctx context.Context, column string, q *floor.Quorum, cluster system.Cluster, clients int, do workloadFunc,
) {
	c.runWorkload(ctx, "floor", column, func(ctx context.Context) ([]table.Sample, error) {
		fleet, err := q.Dial(ctx, cluster.Endpoints(), clients)
		if err != nil {
			return nil, err
		}
		defer fleet.Close()
		return do(ctx, fleet.Clients)
	})
}

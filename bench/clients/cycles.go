//go:build linux

package main

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
)

var callerCounts = []int{1, 64}

// row is one way to use a client of Conch, with the clients of other systems for the same language.
type row struct {
	name               string
	conch, etcd, redis *driver // redis is nil for Node
}

// compareCycles starts the servers, lets the clients take turns, and prints their table.
func (b *benchmark) compareCycles(ctx context.Context) error {
	fmt.Println("| Client | TLS | Callers | Conch | etcd | Speed-up over etcd | Redis | Speed-up over Redis | Client CPU, ms per cycle |")
	fmt.Println("| --- | --- | --- | --- | --- | --- | --- | --- | --- |")
	for _, withTLS := range []bool{false, true} {
		if err := b.compareCyclesOnce(ctx, withTLS); err != nil {
			return err
		}
	}
	return nil
}

func (b *benchmark) compareCyclesOnce(ctx context.Context, withTLS bool) error {
	conchNodes, err := b.startCluster(ctx, conchServer, withTLS)
	if err != nil {
		return err
	}
	defer conchNodes.close()
	etcdNodes, err := b.startCluster(ctx, etcdServer, withTLS)
	if err != nil {
		return err
	}
	defer etcdNodes.close()
	redisNode, err := b.startRedis(ctx)
	if err != nil {
		return err
	}
	defer redisNode.close()
	rows, drivers := b.newRows(conchNodes, etcdNodes, redisNode)
	for _, d := range drivers {
		if err := d.start(ctx); err != nil {
			return err
		}
		defer d.stop()
	}
	for _, callers := range callerCounts {
		if err := b.measureInTurns(drivers, callers); err != nil {
			return err
		}
	}
	for _, r := range rows {
		for _, callers := range callerCounts {
			fmt.Println(r.format(withTLS, callers))
		}
	}
	return nil
}

// newRows returns the rows, and their drivers in an order in which compared drivers are close.
func (b *benchmark) newRows(conchNodes, etcdNodes, redisNode *deployment) (rows []row, drivers []*driver) {
	packages := filepath.Join(b.dir, "site-packages")
	aetcd := &driver{style: "aetcd", library: packages, nodes: etcdNodes}
	etcd3 := &driver{style: "etcd3", library: filepath.Join(b.dir, "node_modules", "etcd3"), nodes: etcdNodes}
	add := func(name, style, path string, etcd, redis *driver) {
		rows = append(rows, row{name, &driver{style: style, library: path, nodes: conchNodes}, etcd, redis})
		for _, d := range []*driver{redis, rows[len(rows)-1].conch, etcd} {
			if d != nil && !slices.Contains(drivers, d) {
				drivers = append(drivers, d)
			}
		}
	}
	for _, style := range []string{"threads", "asyncio"} {
		redis := &driver{style: "redis-" + style, library: packages, nodes: redisNode}
		for _, client := range b.libraries("python") {
			add(client.label+", "+style, style, filepath.Join(client.source, "clients", "python"), aetcd, redis)
		}
	}
	for _, client := range b.libraries("node") {
		add(client.label, "node", filepath.Join(client.source, "clients", "node", "conch.cjs"), etcd3, nil)
	}
	return rows, drivers
}

// measureInTurns reverses the order of the drivers after each round, so that a drift of the machine's speed favors none.
func (b *benchmark) measureInTurns(drivers []*driver, callers int) error {
	for _, d := range drivers {
		if _, _, err := d.run(callers, b.window); err != nil {
			return err
		}
	}
	for range b.rounds {
		for _, d := range drivers {
			if err := d.measure(callers, b.window); err != nil {
				return err
			}
		}
		slices.Reverse(drivers)
	}
	return nil
}

// format returns a row of a Markdown table.
func (r row) format(withTLS bool, callers int) string {
	tls := "no"
	if withTLS {
		tls = "yes"
	}
	return fmt.Sprintf("| %s | %s | %d | %.0f | %s | %s | %.2f |", r.name, tls, callers, median(r.conch.rates[callers]),
		r.formatRival(r.etcd, callers), r.formatRival(r.redis, callers), median(r.conch.cpuMillis[callers]))
}

// formatRival returns two cells: the other client's rate, and the speed-up, which is computed within each round.
func (r row) formatRival(rival *driver, callers int) string {
	if rival == nil {
		return "|"
	}
	var speedUps []float64
	for round, rate := range r.conch.rates[callers] {
		speedUps = append(speedUps, rate/rival.rates[callers][round])
	}
	return fmt.Sprintf("%.0f | %.2f× (%.2f–%.2f)",
		median(rival.rates[callers]), median(speedUps), slices.Min(speedUps), slices.Max(speedUps))
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}
